#!/usr/bin/perl
# The ledger of the fault trial, which runs in the guest. row-disk.ts describes the blocks, and passes their layout as arguments.
my ($start, $blocks, $stride) = @ARGV;
my ($BLOCK_BYTES, $O_RDWR, $O_SYNC) = (4096, 2, 0x101000);
$| = 1;
$SIG{__DIE__} = sub { print "ledger: I/O error: @_" };

sysopen(my $disk, '/dev/vda', $O_RDWR | $O_SYNC) or die "open: $!\n";

sub seek_block { sysseek($disk, $start + $BLOCK_BYTES * $_[0], 0) or die "seek: $!\n" }
sub read_block {
  seek_block($_[0]);
  sysread($disk, my $block, $BLOCK_BYTES) == $BLOCK_BYTES or die "read: $!\n";
  return $block;
}
sub place_of { $_[0] * $stride % $blocks }
sub row { pack('a4 V', 'row ', $_[0]) x ($BLOCK_BYTES / 8) }

my $rows = 0;
$rows++ while read_block(place_of($rows + 1)) eq row($rows + 1);
print "ledger: starts with $rows rows\n";

while (1) {
  # The block is far from every row so far, so the host has rarely fetched it yet.
  my $number = place_of($blocks / 2 + $rows);
  my ($found, $sum, $rest) = unpack('V V a*', read_block($number));
  print "ledger: I/O error: block $number has wrong data\n" if $found != $number || $sum != unpack('%32V*', $rest);

  $rows++;
  seek_block(place_of($rows));
  syswrite($disk, row($rows)) == $BLOCK_BYTES or die "write: $!\n";
  print "ledger: has $rows rows\n";
  select(undef, undef, undef, 0.2);
}
