#!/bin/sh
# Starts a node that listens on all addresses of its pod. A machine without IPv6 may be unable to listen on [::].
set -eu

case $POD_IPS in
  *:*) export ONRUSH_GATEWAY_ADDR='[::]:8080' ONRUSH_API_ADDR='[::]:7070' ONRUSH_PEER_ADDR='[::]:7071' ;;
esac
exec onrush "$@"
