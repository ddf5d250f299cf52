/**
 * Runs swtpm as a guest's TPM. swtpm is a child of QEMU, with the same user, mount namespace and control group, and the
 * kernel kills it when QEMU ends. The two processes share a socket pair, so no other process can reach the TPM. swtpm
 * inherits the lock of the keeper (QEMU's parent process), so two instances never share a state.
 */
import type { Arch } from '../../../vm/hardware.ts'

/**
 * The file descriptor of the socket between QEMU and swtpm. It must differ from the descriptors in
 * node/drivers/network/taps.ts.
 */
const DESCRIPTOR = 19

/**
 * A Perl script with the arguments FOLDER PROGRAM ARGUMENT..., which forks swtpm and then executes PROGRAM. It is
 * inline, because the guest's user may be unable to read Godwit's files.
 */
const STARTER = `
  use POSIX; use Socket;
  my ($folder, $parent) = (shift, $$);
  socketpair(my $qemu, my $tpm, AF_UNIX, SOCK_STREAM, 0) or die "no sockets for the TPM: $!\\n";
  my $child = fork // die "no process for the TPM: $!\\n";
  dup2(fileno($child ? $qemu : $tpm), ${DESCRIPTOR}) or die "no descriptor for the TPM: $!\\n";
  exec @ARGV or die "$ARGV[0]: $!\\n" if $child;
  chdir $folder or die "$folder: $!\\n";
  exec qw(setpriv --pdeathsig KILL /bin/sh -c), '[ "$PPID" = "$0" ] && exec "$@"', $parent,
    qw(swtpm socket --tpm2 --tpmstate dir=.,mode=0600 --ctrl type=unixio,clientfd=${DESCRIPTOR});
`

/** Returns the command prefix that starts swtpm before QEMU. */
export const tpmStarter = (folder: string): string[] => ['perl', '-e', STARTER, '--', folder]

export const tpmDevice = (arch: Arch): string[] =>
  [
    ['-chardev', `socket,id=tpm-socket,fd=${DESCRIPTOR}`],
    ['-tpmdev', 'emulator,id=tpm0,chardev=tpm-socket'],
    ['-device', `${arch === 'arm64' ? 'tpm-tis-device' : 'tpm-tis'},id=tpm,tpmdev=tpm0`],
  ].flat()
