# The test puts a static BusyBox beside this file, so that no base image is needed.
FROM scratch
COPY busybox /bin/busybox
COPY busybox /bin/sh
COPY cgi-bin /www/cgi-bin
CMD ["/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
