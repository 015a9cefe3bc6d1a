<?php
// Fails while the database starts. WordPress would answer with a page of its own then.
new mysqli('mariadb', 'wordpress', 'only-for-the-bench', 'wordpress');

define('WP_INSTALLING', true);
require '/data/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';

wp_install('Bench', 'admin', 'admin@example.org', false, '', 'only-for-the-bench');
update_option('comment_previously_approved', 0);
update_option('comments_notify', 0);
// Comments go to a post of their own, so that the page which is read does not grow.
wp_insert_post(['import_id' => 100, 'post_title' => 'Guestbook', 'post_status' => 'publish']);
