# The steps of supervisor.pl that make file systems of a container's disks (node/vm/runtimes.ts). For the disk in slot N:
#
#   exportN (FUSE) ─▶ deviceN (loop) ─▶ disks/N (EROFS, ext4) ─▶ viewN (with the container's owners)      view0 + view1 ─▶ root
#
# Invariant: no link that an image or a container has made is followed outside its own file system.
use strict;

our (%STEP, %SYS, $FIRST_ID);

my ($AT_FDCWD, $O_CLOEXEC, $MS_RDONLY, $MS_NODEV) = (-100, 02000000, 1, 4);
my $MIB = 1 << 20;
my $LABEL = 'godwit';
my (@mounted, @devices);

sub mount_at {
  my ($path, $source, $type, $flags, $options) = @_;
  mkdir $_ for 'disks', $path;
  syscall($SYS{mount}, $source, $path, $type, $flags | $MS_NODEV, $options) == 0 or die "its host cannot mount $path as $type: $!\n";
  push @mounted, $path;
}

sub unmount_all {
  syscall $SYS{umount2}, $_, 0 for reverse splice @mounted;
  @devices = ();
}

# Returns the path of a loop device, which Linux frees with its last user.
#
# Direct I/O would keep blocks from being cached twice, but it must stay off: QEMU's export has one buffer, and mixes up the data of two
# writes in progress. Without it Linux sends one write at a time.
sub attach {
  my ($slot, $mode) = @_;
  my ($LOOP_CTL_GET_FREE, $LOOP_CONFIGURE, $AUTOCLEAR, $EBUSY) = (0x4c82, 0x4c0a, 4, 16);
  open my $file, $mode, '/proc/' . (text('daemon') + 0) . "/cwd/export$slot" or die "disk $slot: $!\n";
  open my $control, '+<', '/dev/loop-control' or die "/dev/loop-control: $!\n";
  # Another program may take the device first.
  for (1 .. 100) {
    my $path = '/dev/loop' . ((ioctl($control, $LOOP_CTL_GET_FREE, 0) // last) + 0);
    open my $device, $mode, $path or die "$path: $!\n";
    if (ioctl $device, $LOOP_CONFIGURE, my $config = pack 'L L x52 L x240', fileno $file, 512, $AUTOCLEAR) {
      $devices[$slot] = $device;
      symlink $path, "device$slot";
      return $path;
    }
    last if $! != $EBUSY;
  }
  die "its host has no loop device for disk $slot: $!\n";
}

sub bytes_at {
  my ($slot, $at, $length, $bytes) = @_;
  sysseek $devices[$slot], $at, 0 or return '';
  defined sysread $devices[$slot], $bytes, $length or die "disk $slot cannot be read: $!\n";
  $bytes;
}

# A file system whose beginning was wiped has a copy of its superblock at 128 MiB. In small parts, because Perl keeps its memory.
sub is_blank { !grep bytes_at($_[0], $_ << 16, 1 << 16) =~ /[^\0]/, 0 .. 15, 2048 }

sub sync_to { open my $file, '<', $_[1] or die "$_[1]: $!\n"; sys($_[0], fileno $file) }

# Makes, repairs or grows it first. The file $mark exists while mke2fs runs, which writes the superblock last. Returns the label.
sub mount_ext4 {
  my ($slot, $mark) = @_;
  my $device = attach($slot, '+<');
  my ($blocks, $shift, $magic, $state, $label, $high, $errors) = unpack '@4 V @24 V @56 v v @120 Z16 @336 V @404 V', bytes_at($slot, 1024, 1024);
  if ($magic != 0xef53) {
    -e $mark || is_blank($slot) or die "disk $slot has data but no ext4, and is left as it is: restore a snapshot, or repair it in a VM\n";
    # A smaller one would get no journal.
    sysseek($devices[$slot], 0, 2) >= 8 * $MIB or die "disk $slot needs at least 8 MiB: grow it with --disk-size\n";
    put($mark, ''), sync_to('fsync', $mark);
    run(qw(mke2fs -q -F -t ext4 -m 0 -b 4096 -E), 'nodiscard,lazy_itable_init=1,lazy_journal_init=1', '-L', $label = $LABEL, $device);
  } else {
    # ext4 leaves out a last group that would be smaller than this.
    my $has_grown = sysseek($devices[$slot], 0, 2) - (($high << 32 | $blocks) << 10 + $shift) >= 8 * $MIB;
    if ($has_grown || $state & 2 || $errors) {
      my $status = status_of(qw(e2fsck -f -p), $device);
      $status & ~0x300 and die "e2fsck cannot repair disk $slot by itself: restore a snapshot, or repair it in a VM\n";
    }
    run('resize2fs', $device) if $has_grown;
  }
  unlink $mark;
  mount_at("disks/$slot", $device, 'ext4', 0, 'errors=remount-ro,data_err=abort,noinit_itable,discard');
  $label;
}

# Shows a folder with the owners that the container's users have on the host. The container cannot lift `read-only`.
sub view {
  my ($slot, $folder, $is_read_only) = @_;
  my ($OPEN_TREE_CLONE, $AT_EMPTY_PATH, $MOUNT_ATTR_IDMAP, $MOVE_MOUNT_F_EMPTY_PATH) = (1, 0x1000, 0x100000, 4);
  need_folder($folder);
  open my $users, '<', 'user' or die "user: $!\n";
  open my $tree, '<&=', my $number = sys('open_tree', $AT_FDCWD, $folder, $OPEN_TREE_CLONE | $O_CLOEXEC);
  sys('mount_setattr', $number, '', $AT_EMPTY_PATH, pack('Q4', $MOUNT_ATTR_IDMAP | !!$is_read_only, 0, 0, fileno $users), 32);
  mkdir "view$slot";
  sys('move_mount', $number, '', $AT_FDCWD, "view$slot", $MOVE_MOUNT_F_EMPTY_PATH);
  push @mounted, "view$slot";
}

sub need_folder { lstat $_[0] and -d _ or die "$_[0] is not a folder\n" }

# Makes a folder unless it exists, whole or not at all.
sub make_once {
  my ($path, $fill) = @_;
  return if lstat $path;
  run('rm', '-rf', "$path.new") if lstat "$path.new";
  mkdir("$path.new") && chmod(0755, "$path.new") or die "$path: $!\n";
  $fill->("$path.new");
  rename "$path.new", $path or die "$path: $!\n";
}

$STEP{root} = sub {
  my ($mark) = @_;
  mount_at('disks/0', attach(0, '<'), 'erofs', $MS_RDONLY, '');
  mount_ext4(1, $mark);
  my ($mode, $user, $group) = (stat 'disks/0')[2, 4, 5];
  make_once('disks/1/files', sub { chown $user, $group, @_; chmod $mode & 07777, @_ });
  mkdir 'disks/1/work';
  need_folder("disks/1/$_") for qw(files work);
  view($_, "disks/$_") for 0, 1;
  mkdir 'root';
  # The overlay writes as the user that has mounted it, and the host's root has no id in a view. A child does it, because Linux forgets
  # that a process is to die with its parent when its user changes.
  my ($PR_SET_SECUREBITS, $NO_SETUID_FIXUP) = (28, 4);
  my $mount = sub {
    output_to('said');
    sys('prctl', $PR_SET_SECUREBITS, $NO_SETUID_FIXUP, 0, 0, 0);
    sys($_, $FIRST_ID + 0) for qw(setfsuid setfsgid);
    my $layers = 'lowerdir=view0,upperdir=view1/files,workdir=view1/work';
    mount_at('root', 'overlay', 'overlay', 0, "$layers,index=off,metacopy=off,redirect_dir=nofollow");
    exit;
  };
  waitpid spawn($mount), 0;
  $? == 0 ? push @mounted, 'root' : die text('said');
};

$STEP{volume} = sub {
  my ($slot, $mark, $path, $is_read_only) = @_;
  return view($slot, "disks/$slot", $is_read_only) if mount_ext4($slot, $mark) ne $LABEL;
  make_once("disks/$slot/files", sub {
    my ($O_PATH, $RESOLVE_IN_ROOT) = (010000000, 0x10);
    open my $image, '<', 'disks/0' or die "its image: $!\n";
    my $number = syscall $SYS{openat2}, fileno $image, $path, my $how = pack('Q3', $O_PATH | $O_CLOEXEC, 0, $RESOLVE_IN_ROOT), 24;
    return if $number < 0;
    open my $folder, '<&=', $number;
    -d "/proc/1/fd/$number" or die "a volume is a folder, and $path is a file in its image\n";
    run('cp', '-a', "/proc/1/fd/$number/.", @_);
    sync_to('syncfs', @_);
  });
  view($slot, "disks/$slot/files", $is_read_only);
};

1;
