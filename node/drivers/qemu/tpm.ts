/**
 * A guest's TPM is swtpm, a child of its QEMU. It has QEMU's user, view of the host and control group, and the kernel kills it when QEMU ends.
 * The two share a pair of sockets, so no other process can reach the TPM. It inherits the keeper's lock, so two never share a state.
 */
import type { Arch } from '../../vm/hardware.ts'

/** Beside those of node/drivers/network/taps.ts. */
const DESCRIPTOR = 19

/** FOLDER PROGRAM ARGUMENT... Not a file, because the guest's user may not see the files of Godwit. */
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

/** The words before QEMU in a launch. */
export const tpmStarter = (folder: string): string[] => ['perl', '-e', STARTER, '--', folder]

export const tpmDevice = (arch: Arch): string[] =>
  [
    ['-chardev', `socket,id=tpm-socket,fd=${DESCRIPTOR}`],
    ['-tpmdev', 'emulator,id=tpm0,chardev=tpm-socket'],
    ['-device', `${arch === 'arm64' ? 'tpm-tis-device' : 'tpm-tis'},id=tpm,tpmdev=tpm0`],
  ].flat()
