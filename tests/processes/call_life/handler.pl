#!/usr/bin/perl
# A handler for AWS Lambda. `/fetch?URL` sends two requests to the URL. `/events?URL` does that after the head of its
# response.
use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';

my ($api, $calls) = ($ENV{AWS_LAMBDA_RUNTIME_API}, '/2018-06-01/runtime/invocation');

sub read_all {
  my ($socket) = @_;
  local $/;
  return scalar <$socket>;
}

sub ask {
  my ($address, $method, $path, $body) = @_;
  my $socket = IO::Socket::INET->new($address) or die $!;
  my $length = length $body;
  print $socket "$method $path HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: $length\r\n\r\n$body";
  return read_all($socket);
}

sub send_chunk {
  my ($socket, $chunk) = @_;
  printf $socket "%x\r\n%s\r\n", length($chunk), $chunk;
}

# Sends the head of a streamed response, and its first chunk. A length of null is not declared.
sub start_stream {
  my ($id, $length) = @_;
  my $socket = IO::Socket::INET->new($api) or die $!;
  print $socket "POST $calls/$id/response HTTP/1.1\r\nhost: x\r\nconnection: close\r\ntransfer-encoding: chunked\r\n",
    "lambda-runtime-function-response-mode: streaming\r\n",
    "content-type: application/vnd.awslambda.http-integration-response\r\n\r\n";
  send_chunk($socket, '{"headers":{"content-length":' . $length . '}}' . ("\0" x 8));
  send_chunk($socket, 'page');
  return $socket;
}

my %lengths = (events => 'null', failing => 'null', exact => 10, longer => 4, shorter => 11, zero => 0);
while (my $event = ask($api, 'GET', "$calls/next", '')) {
  my ($id) = $event =~ /lambda-runtime-aws-request-id: (\S+)/i;
  my ($path) = $event =~ m{"rawPath":"/(\w*)"};
  my ($query) = $event =~ m{"rawQueryString":"([^"]*)"};
  my $stream = exists $lengths{$path} ? start_stream($id, $lengths{$path}) : undef;

  my ($address) = $query =~ m{^http://([^/]+)};
  ask($address, 'GET', '/', '') for 1 .. ($address ? 2 : 0);

  if ($path eq 'failing') {
    shutdown($stream, 1);
    read_all($stream);
  } elsif ($stream) {
    send_chunk($stream, $_) for 'footer', '';
    read_all($stream);
  } else {
    my %responses = (
      whole => '{"statusCode":200,"headers":{"content-length":4},"body":"pagefooter"}',
      moved => '{"statusCode":303,"headers":{"location":"http://shop.example/"}}',
      coded => '{"statusCode":200,"headers":{"content-encoding":"' . $query . '"},"body":"pagefooter"}',
    );
    ask($api, 'POST', "$calls/$id/response", $responses{$path} // '{"statusCode":200}');
  }
}
