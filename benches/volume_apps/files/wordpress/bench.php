<?php
// All comments come from one address, and quickly.
add_filter('wp_is_comment_flood', '__return_false', 99);
// Nothing leaves the app's network.
add_filter('pre_http_request', fn() => new WP_Error('offline', 'The bench makes no requests.'));
add_filter('pre_wp_mail', '__return_true');
