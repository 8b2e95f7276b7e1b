<?php
// A front controller, with the overrides of method and path that PHP frameworks have or had.
$url = $_SERVER['HTTP_X_ORIGINAL_URL'] ?? $_SERVER['REQUEST_URI'];
$method = strtoupper($_SERVER['HTTP_X_HTTP_METHOD_OVERRIDE'] ?? $_GET['_method'] ?? $_SERVER['REQUEST_METHOD']);
$path = preg_replace('~^/index\.php(?=/)~', '', rawurldecode(parse_url($url, PHP_URL_PATH) ?: '/'));
$path = rtrim($path, '/');
$is_protected = preg_match('~^/admin(/|$)|^/export$|^/report$|^/u/[^/]+/secret$~', $path)
    || ($method === 'DELETE' && preg_match('~^/items/[^/]+$~', $path));
if ($is_protected) {
    header('x-protected: 1');
}
echo $is_protected ? 'PROTECTED' : 'public';
