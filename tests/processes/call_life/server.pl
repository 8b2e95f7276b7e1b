#!/usr/bin/perl
# An HTTP server. `/fetch?URL` sends two requests to the URL, unless its own client closes the connection.
use IO::Select;
use IO::Socket::INET;
$SIG{CHLD} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ENV{PORT}", Listen => 64, ReuseAddr => 1) or die $!;
while (1) {
  my $client = $server->accept or next;
  next if fork;
  my $request = <$client>;
  while (<$client>) { last if /^\r?$/ }
  my ($address) = $request =~ m{/fetch\?http://([^/]+)};
  for (1 .. ($address ? 2 : 0)) {
    my $origin = IO::Socket::INET->new($address) or die $!;
    print $origin "GET / HTTP/1.1\r\nhost: origin\r\n\r\n";
    exit if grep { $_ == $client } IO::Select->new($origin, $client)->can_read;
  }
  print $client "HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
  exit;
}
