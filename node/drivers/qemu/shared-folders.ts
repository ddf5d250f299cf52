/**
 * Gives a VM folders of its host through virtiofs. Each folder has a virtiofsd (shared-folder.pl), and a device at 00:1a.
 *
 * Invariant: the guest leaves no device node and no setuid or setgid program in a folder.
 */
import { join } from 'node:path'
import { bootMemoryMiB } from '../../vm/growth.ts'
import { readHostFolder } from '../../vm/host-offers.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import type { MachineFolder } from '../common/machine-folder.ts'
import { systemCalls } from '../common/system-calls.ts'
import { SETTING_MODES } from '../container/seccomp.ts'
import { findVirtiofsd } from './abilities.ts'

/** The descriptors differ from those of taps, passt, the TPM and whole disks. */
const FIRST_DESCRIPTOR = 80

/** Returns the command prefix that starts the folders' servers, and QEMU's arguments for them. */
export function foldersLaunch(
  spec: VmSpec,
  folders: Readonly<Record<string, string>>,
  home: MachineFolder,
): { launcher: string[]; args: string[] } {
  const calls = systemCalls(process.arch)
  const script = [
    'perl',
    join(import.meta.dirname, 'shared-folder.pl'),
    [...calls].join(),
    withoutSetId(calls),
  ]
  const launcher: string[] = []
  // The servers read and write the guest's memory.
  const memory = `memory-backend-memfd,id=shared,size=${bootMemoryMiB(spec)}M,share=on`
  const args = ['-object', memory, '-machine', 'memory-backend=shared']
  for (const [at, { folder, readOnly, subpath = '' }] of (spec.mounts ?? []).entries()) {
    const { isReadOnly, path } = readHostFolder(folders[folder] ?? '')
    const descriptor = String(FIRST_DESCRIPTOR + at)
    const mode = readOnly === true || isReadOnly ? 'ro' : 'rw'
    launcher.push(
      ...script,
      descriptor,
      home.socket('folder'),
      findVirtiofsd() ?? '',
      path,
      subpath,
      mode,
      '--',
    )
    args.push('-chardev', `socket,id=folder${at},fd=${descriptor}`)
    args.push(
      '-device',
      `vhost-user-fs-pci,chardev=folder${at},tag=${folder},bus=pcie.0,addr=1a.${at},multifunction=on`,
    )
  }
  return { launcher, args }
}

const BPF = { load: 0x20, ifEqual: 0x15, ifAnyBit: 0x45, return: 0x06 }
const ALLOW = 0x7fff_0000
const ERRNO = 0x5_0000
const EPERM = 1
const ENOSYS = 38
const SET_ID = 0o6000
/** O_CREAT and O_TMPFILE. Without them `open` ignores its mode. */
const CREATING = 0o2000_0100

type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, operand: number]

/** Returns a seccomp program, in hex, that refuses the setuid and setgid bits in a file's mode. */
function withoutSetId(calls: ReadonlyMap<string, number>): string {
  const argument = (index: number): Instruction => [BPF.load, 0, 0, 16 + 8 * index]
  const end = (action: number): Instruction => [BPF.return, 0, 0, action]
  const forCall = (name: string, body: readonly Instruction[]): Instruction[] => {
    const number = calls.get(name)
    return number === undefined ? [] : [[BPF.ifEqual, 0, body.length, number], ...body]
  }
  const checks = SETTING_MODES.flatMap(({ flags, mode, names }) => {
    const ofMode: Instruction[] = [argument(mode), [BPF.ifAnyBit, 0, 1, SET_ID], end(ERRNO | EPERM)]
    const ofFlags: Instruction[] =
      flags === undefined ? [] : [argument(flags), [BPF.ifAnyBit, 0, ofMode.length, CREATING]]
    return names.split(' ').flatMap((name) => forCall(name, [...ofFlags, ...ofMode, end(ALLOW)]))
  })
  // A filter cannot read the mode of `openat2`.
  const program: Instruction[] = [
    [BPF.load, 0, 0, 0],
    ...forCall('openat2', [end(ERRNO | ENOSYS)]),
    ...checks,
    end(ALLOW),
  ]
  const words = program.flatMap(([code, ifTrue, ifFalse, operand]) => [
    code | (ifTrue << 16) | (ifFalse << 24),
    operand,
  ])
  return Buffer.from(Uint32Array.from(words).buffer).toString('hex')
}
