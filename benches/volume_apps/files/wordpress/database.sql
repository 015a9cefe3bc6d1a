CREATE DATABASE IF NOT EXISTS wordpress;
CREATE USER IF NOT EXISTS wordpress IDENTIFIED BY 'only-for-the-bench';
GRANT ALL ON wordpress.* TO wordpress;
