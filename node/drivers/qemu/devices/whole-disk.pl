# Opens a disk of the host for a guest, as a file descriptor, and becomes the program. Linux refuses that while the disk or one of its
# partitions is mounted or held, and refuses such uses for as long as the guest runs.
#
#   perl whole-disk.pl DESCRIPTOR PATH -- PROGRAM ARGUMENT...
use strict;
use warnings;
use Fcntl qw(O_DIRECT O_EXCL O_RDWR);
use POSIX ();

my ($descriptor, $path) = splice @ARGV, 0, 3;
sysopen my $disk, $path, O_RDWR | O_EXCL | O_DIRECT or die "its host cannot give it the disk $path: $!\n";
POSIX::dup2(fileno $disk, $descriptor) // die "dup2: $!\n";
exec { $ARGV[0] } @ARGV or die "$ARGV[0]: $!\n";
