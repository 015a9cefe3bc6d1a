<?php
// Prints the text of every comment.
require __DIR__ . '/wp-load.php';

echo implode("\n", $wpdb->get_col("SELECT comment_content FROM $wpdb->comments"));
