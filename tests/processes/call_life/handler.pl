#!/usr/bin/perl
# A handler for AWS Lambda. `/fetch?URL` sends two requests to the URL.
use IO::Socket::INET;

sub ask {
  my ($address, $method, $path, $body) = @_;
  my $socket = IO::Socket::INET->new($address) or die $!;
  my $length = length $body;
  print $socket "$method $path HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: $length\r\n\r\n$body";
  local $/;
  return scalar <$socket>;
}

my ($api, $calls) = ($ENV{AWS_LAMBDA_RUNTIME_API}, '/2018-06-01/runtime/invocation');
while (my $event = ask($api, 'GET', "$calls/next", '')) {
  my ($id) = $event =~ /lambda-runtime-aws-request-id: (\S+)/i;
  my ($address) = $event =~ m{"rawQueryString":"http://([^/]+)};
  ask($address, 'GET', '/', '') for 1 .. ($address ? 2 : 0);
  ask($api, 'POST', "$calls/$id/response", '{"statusCode":200}');
}
