#!/bin/sh
set -eu
php maintenance/install.php --confpath /settings --server http://localhost --scriptpath "" --skins Vector \
    --dbtype postgres --dbserver db --dbname wiki --dbuser wiki --dbpassfile /run/secrets/db-password \
    --pass only-for-this-test Differential Admin
cat >>/settings/LocalSettings.php <<'PHP'
$wgObjectCaches['redis'] = [ 'class' => 'RedisBagOStuff', 'servers' => [ 'cache:6379' ] ];
$wgMainCacheType = $wgSessionCacheType = $wgParserCacheType = 'redis';
$wgPingback = false;
PHP
