# The steps of supervisor.pl that make file systems of a container's disks (node/vm/runtimes.ts). For the disk in slot N:
#
#   exportN (FUSE) ─▶ deviceN (loop) ─▶ disks/N (EROFS, ext4) ─▶ views of it, with the container's owners
#
# The views of an image and of disk 1 make a `root`.
#
# Invariant: no link that an image or a container has made is followed outside its own file system.
use strict;

our (%STEP, %SYS, $FIRST_ID);

my ($AT_FDCWD, $O_CLOEXEC, $MS_RDONLY, $MS_NODEV) = (-100, 02000000, 1, 4);
my $MIB = 1 << 20;
my $LABEL = 'godwit';
my (@mounted, @devices, @labels);

sub mount_at {
  my ($path, $source, $type, $flags, $options) = @_;
  mkdir $_ for 'disks', $path;
  syscall($SYS{mount}, $source, $path, $type, $flags | $MS_NODEV, $options) == 0 or die "its host cannot mount $path as $type: $!\n";
  push @mounted, $path;
}

sub unmount_all {
  # What the container has written is safe also if something keeps a mount.
  eval { sync_to('syncfs', $_) } for grep m{^disks/}, @mounted;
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

# Shows what is open in $source at $target, with the owners that the container's users have on the host. The container cannot lift
# `read-only`. A file system of the host that cannot map owners, such as NFS, shows them as nobody.
sub view {
  my ($target, $source, $is_read_only, $is_of_host) = @_;
  my ($OPEN_TREE_CLONE, $AT_EMPTY_PATH, $AT_RECURSIVE, $MOVE_MOUNT_F_EMPTY_PATH) = (1, 0x1000, 0x8000, 4);
  my ($IDMAP, $NOSUID_NODEV) = (0x100000, 6);
  my $flags = $AT_EMPTY_PATH | ($is_of_host ? $AT_RECURSIVE : 0);
  open my $users, '<', 'user' or die "user: $!\n";
  open my $tree, '<&=', my $number = sys('open_tree', fileno $source, '', $flags | $OPEN_TREE_CLONE | $O_CLOEXEC);
  my $set = sub { sys('mount_setattr', $number, '', $flags, pack('Q4', $_[0], 0, 0, $_[0] == $IDMAP && fileno $users), 32) };
  $set->(!!$is_read_only | ($is_of_host ? $NOSUID_NODEV : 0));
  eval { $set->($IDMAP); 1 } or $is_of_host or die $@;
  -d $source ? mkdir $target : put($target, '');
  sys('move_mount', $number, '', $AT_FDCWD, $target, $MOVE_MOUNT_F_EMPTY_PATH);
  push @mounted, $target;
}

# Opens $path as if $top were the root. Undefined if there is none.
sub inside {
  my ($top, $path) = @_;
  my ($O_PATH, $RESOLVE_IN_ROOT) = (010000000, 0x10);
  open my $root, '<', $top or return undef;
  my $number = syscall $SYS{openat2}, fileno $root, "/$path", my $how = pack('Q3', $O_PATH | $O_CLOEXEC, 0, $RESOLVE_IN_ROOT), 24;
  return undef if $number < 0;
  open my $found, '<&=', $number;
  $found;
}

sub path_of { '/proc/1/fd/' . fileno $_[0] }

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

sub entries_of { opendir my $folder, $_[0] or return; grep !/^\.\.?$/, readdir $folder }

# Deletes all in a folder but the paths in @kept, which begin with a slash.
sub empty_but {
  my ($folder, @kept) = @_;
  return if grep $_ eq '', @kept;
  for my $name (entries_of($folder)) {
    my @below = map m{^/\Q$name\E(/.*|)$}s, @kept;
    @below && lstat "$folder/$name" && -d _ ? empty_but("$folder/$name", @below) : run('rm', '-rf', "$folder/$name");
  }
}

$STEP{changes} = sub {
  my ($mark, @sidecars) = @_;
  mount_ext4(1, $mark);
  empty_but('disks/1/sidecars', map "/$_", @sidecars);
  view('view1', inside('disks/1', '.'));
};

$STEP{disk} = sub { $labels[$_[0]] = mount_ext4(@_) };

# The root of one member, from the image in $slot and its folder $own of disk 1. Once for each $emptying, it loses its changes outside
# @volumes (qemu/disks/folder/emptying.ts). With $is_whole, folders of the image can be renamed, and its hard links stay one file.
$STEP{root} = sub {
  my ($slot, $bundle, $own, $is_whole, $emptying, @volumes) = @_;
  my ($image, $home) = ("disks/$slot", "disks/1/$own");
  mount_at($image, attach($slot, '<'), 'erofs', $MS_RDONLY, '');
  my ($mode, $user, $group) = (stat $image)[2, 4, 5];
  mkdir $_ for $own eq '.' ? () : ('disks/1/sidecars', $home), "$home/work", $bundle, "$bundle/root";
  chmod 0711, $bundle;
  make_once("$home/files", sub { chown $user, $group, @_; chmod $mode & 07777, @_ });
  need_folder("$home/$_") for qw(files work);
  if ($emptying ne '' && text("$home/emptied") ne $emptying) {
    my $top = readlink path_of(my $root = inside($image, '.'));
    my @real = map { my $found = inside($image, $_); $found ? substr readlink(path_of($found)), length $top : () } @volumes;
    empty_but("$home/files", @real, map "/$_" =~ s{/+}{/}gr =~ s{/$}{}r, @volumes);
    put("$home/emptied", $emptying);
    sync_to('syncfs', $home);
  }
  view("view$slot", inside($image, '.'));
  # The overlay writes as the user that has mounted it, and the host's root has no id in a view. A child does it, because Linux forgets
  # that a process is to die with its parent when its user changes.
  my ($PR_SET_SECUREBITS, $NO_SETUID_FIXUP) = (28, 4);
  my $mount = sub {
    output_to('said');
    sys('prctl', $PR_SET_SECUREBITS, $NO_SETUID_FIXUP, 0, 0, 0);
    sys($_, $FIRST_ID + 0) for qw(setfsuid setfsgid);
    my $layers = "lowerdir=view$slot,upperdir=view1/$own/files,workdir=view1/$own/work,metacopy=off";
    mount_at("$bundle/root", 'overlay', 'overlay', 0, $layers . ($is_whole ? ',index=on,redirect_dir=on' : ',index=off,redirect_dir=nofollow'));
    exit;
  };
  waitpid spawn($mount), 0;
  $? == 0 ? push @mounted, "$bundle/root" : die text('said');
};

# A new volume, or a new $subpath of one, gets what the $image has at $path. Otherwise it belongs to the container's user.
$STEP{volume} = sub {
  my ($target, $is_read_only, $slot, $subpath, $image, $path, $is_seeded, $user, $group) = @_;
  # Root can write anywhere, so it leaves a folder to the owner of the one around it.
  my $own = sub { chown $user ? ($user, $group) : (stat "$_[0]/..")[4, 5], @_ };
  my $fill = sub {
    my $model = inside($image, $path);
    return $own->(@_) if !$model || !$is_seeded && $user;
    -d $model or die "a volume is a folder, and $path is a file in its image\n";
    $is_seeded ? run('cp', '-a', path_of($model) . '/.', @_) : chown((stat $model)[4, 5], @_);
    sync_to('syncfs', @_);
  };
  my $top = "disks/$slot" . ($labels[$slot] eq $LABEL ? '/files' : '');
  my ($folder, @steps) = ($top, split m{/}, $subpath);
  while (1) {
    make_once($folder, @steps ? $own : $fill);
    @steps or last;
    need_folder($folder);
    $folder .= '/' . shift @steps;
  }
  need_folder($top);
  view($target, inside($top, $subpath) // die("disk $slot has no $subpath\n"), $is_read_only);
};

# A file of the spec. It is written again only when its $stamp changes.
$STEP{text} = sub {
  my ($target, $is_read_only, $name, $stamp, $content, $mode, $user, $group) = @_;
  my $path = "disks/1/mounted/$name";
  mkdir 'disks/1/mounted';
  if (text("$path.stamp") ne $stamp) {
    put($path, $content);
    chown $user, $group, $path;
    chmod $mode, $path;
    sync_to('fsync', $path);
    put("$path.stamp", $stamp);
    sync_to('syncfs', $path);
  }
  view($target, inside('disks/1/mounted', $name), $is_read_only);
};

$STEP{folder} = sub {
  my ($target, $is_read_only, $top, $subpath, $name) = @_;
  my $file;
  return view($target, $file, $is_read_only, 1) if $subpath eq '' && -f $top && open $file, '<', $top;
  # As in Docker, a missing part of a writable folder is made.
  my $made = '';
  for my $step ($is_read_only || inside($top, $subpath) ? () : split m{/}, $subpath) {
    my $around = inside($top, $made) // last;
    mkdir(path_of($around) . "/$step") and chmod 0755, path_of($around) . "/$step";
    $made .= "/$step";
  }
  view($target, inside($top, $subpath) // die("its host lacks $top/$subpath, for the folder $name\n"), $is_read_only, 1);
};

1;
