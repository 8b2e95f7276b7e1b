#!/usr/bin/perl
# An HTTP server. `/fetch?URL` sends two requests to the URL, unless its own client closes the connection. `/events?URL`
# does that after the head of its response.
use IO::Select;
use IO::Socket::INET;
$SIG{CHLD} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ENV{PORT}", Listen => 64, ReuseAddr => 1) or die $!;
while (1) {
  my $client = $server->accept or next;
  next if fork;
  my $request = <$client>;
  my ($path, $query) = $request =~ m{ /(\w*)\??(\S*) HTTP};
  while (<$client>) { last if /^\r?$/ }
  my $ok = "HTTP/1.1 200 OK\r\nconnection: close\r\n";
  my $unfinished = "${ok}transfer-encoding: chunked\r\n\r\n4\r\npage\r\n";
  print $client $unfinished if $path eq 'events';

  my ($address) = $query =~ m{^http://([^/]+)};
  for (1 .. ($address ? 2 : 0)) {
    my $origin = IO::Socket::INET->new($address) or die $!;
    print $origin "GET / HTTP/1.1\r\nhost: origin\r\n\r\n";
    exit if grep { $_ == $client } IO::Select->new($origin, $client)->can_read;
  }

  my %responses = (
    events => "0\r\n\r\n",
    exact => "${ok}content-length: 10\r\n\r\npagefooter",
    longer => "${ok}content-length: 4\r\n\r\npagefooter",
    shorter => "${ok}content-length: 10\r\n\r\npage",
    failing => $unfinished,
    moved => "HTTP/1.1 303 Other\r\nconnection: close\r\nlocation: http://shop.example/\r\ncontent-length: 0\r\n\r\n",
    coded => "${ok}content-encoding: $query\r\ncontent-length: 10\r\n\r\npagefooter",
  );
  my $response = $responses{$path} // "${ok}content-length: 0\r\n\r\n";
  print $client $response;
  exit;
}
