# `perl tables.pl FOLDER GIB` writes files of 1 GiB that are like the tables of a database. Each row of 128 bytes has the same text and
# 28 random bytes, so no block repeats, and zstd shrinks the files to about a quarter.
my ($folder, $gib) = @ARGV;
my $ROWS_PER_MIB = 8192;
my $TEXT = pack('A100', 'order paid by card, shipped from the harbour warehouse, invoice sent to the customer by mail');

open(my $random, '<:raw', '/dev/urandom') or die $!;
mkdir $folder or die $!;
for my $table (1 .. $gib) {
  open(my $file, '>:raw', "$folder/orders.$table") or die $!;
  for (1 .. 1024) {
    read($random, my $noise, 28 * $ROWS_PER_MIB) or die $!;
    syswrite($file, join($TEXT, '', unpack('(a28)*', $noise))) == 1024 ** 2 or die $!;
  }
  close($file) or die $!;
}
