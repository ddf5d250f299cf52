/**
 * Makes the QEMU command line of a VM from its spec. Pure, so a guest finds the same machine on every host. Its devices
 * are those of the VM's machine layout (layouts/).
 *
 * Never change what existing VMs get: machine type, CPU model, node names, device ids or PCI addresses. A guest would
 * find other hardware after a move or restart. For other hardware add a layout. test/node/drivers/qemu/command-line.test.ts
 * compares with recorded command lines.
 */
import { uuidOf } from '../../vm/uuid.ts'
import { layoutFive } from './layouts/five.ts'
import { layoutFour, memoryOf, processorsOf } from './layouts/four.ts'
import { layoutOne } from './layouts/one.ts'
import { escaped, INPUT_USB } from './layouts/parts.ts'
import { layoutThree } from './layouts/three.ts'
import { layoutTwo } from './layouts/two.ts'
import type { Accelerator, MachinePaths, QemuMachine } from './machine.ts'
import { SYSTEMS } from './architectures.ts'
import { tpmDevice } from './tpm.ts'
import { BASE_MODEL } from '../../vm/cpu-levels.ts'
import { type Arch, archOf } from '../../vm/hardware.ts'

/** The oldest QEMU that has the machine types. */
export const QEMU_MIN = '7.2'

const LAYOUTS = { 1: layoutOne, 2: layoutTwo, 3: layoutThree, 4: layoutFour, 5: layoutFive }

/**
 * At an address that no layout uses. QEMU only stops the guest, and stays in its state `watchdog`: so a peer that was away still learns of
 * it, and node/features/vms/health/ decides when the guest is restarted.
 */
const WATCHDOG = ['-device', 'i6300esb,id=watchdog,bus=pcie.0,addr=1e', '-action', 'watchdog=pause']

/** Windows has no driver for the pointer of the layouts. */
const TABLET = ['-device', INPUT_USB, '-device', 'usb-tablet,id=tablet,bus=input-usb.0']

/** Features of Hyper-V that KVM has on every CPU, so that they hinder no move. With them Windows idles, and does not take a slow host for a hung CPU. */
const HYPER_V =
  'hv-relaxed,hv-vapic,hv-spinlocks=0x1fff,hv-vpindex,hv-runtime,hv-time,hv-synic,hv-stimer,hv-ipi'

/** Only the firmware may write its variables. Otherwise the guest's kernel could replace the keys. */
const SECURE_FLASH = ['-machine', 'smm=on', '-global', 'driver=cfi.pflash01,property=secure,value=on']

/** @returns The arguments of the program for its architecture (architectures.ts). */
export function commandLine(machine: QemuMachine, paths: MachinePaths, accelerator: Accelerator): string[] {
  const { spec, vm } = machine
  const layout = LAYOUTS[spec.machine ?? 1]
  const options: string[][] = [
    ['-name', `guest=${escaped(spec.name)}`],
    ['-uuid', uuidOf(vm)],
    ['-machine', [machineOf(archOf(spec), accelerator), ...firmwareOf(paths)].join(',')],
    ['-cpu', cpuOf(spec, accelerator)],
    ['-smp', processorsOf(spec)],
    ['-m', memoryOf(spec)],
    ['-nodefaults', '-no-user-config'],
    ['-display', 'none'],
    ['-rtc', spec.os === 'windows' ? 'base=localtime,driftfix=slew' : 'base=utc'],
    ['-sandbox', sandbox(machine, paths)],
    ['-pidfile', paths.pidFile],
    ['-chardev', `socket,id=qmp0,path=${escaped(paths.qmp)},server=on,wait=off`],
    ['-mon', 'chardev=qmp0,mode=control'],
    ['-chardev', serialPort(paths)],
    ['-serial', 'chardev:serial0'],
    layout.devices(machine, paths),
    spec.watchdog === true ? WATCHDOG : [],
    spec.os === 'windows' ? TABLET : [],
    spec.secureBoot === true ? SECURE_FLASH : [],
    spec.tpm === true ? tpmDevice(archOf(spec)) : [],
    // It replaces that of -uuid for the guest. Two VMs may have the same, so guest-start.ts goes by the other.
    spec.uuid === undefined ? [] : ['-smbios', `type=1,uuid=${spec.uuid}`],
    directBoot(paths),
  ]
  return options.flat()
}

/** KVM gives an arm64 guest the interrupt controller of its host. */
export const machineOf = (arch: Arch, accelerator: Accelerator): string =>
  `type=${SYSTEMS[arch].machine},accel=${accelerator}` +
  (arch === 'arm64' ? `,gic-version=${accelerator === 'kvm' ? 'host' : 3}` : '')

/** KVM has no portable model for arm64. The emulator's `max` is slow, and changes with its version. */
export const arm64Cpu = (accelerator: Accelerator): string => (accelerator === 'kvm' ? 'host' : 'cortex-a72')

function cpuOf(spec: QemuMachine['spec'], accelerator: Accelerator): string {
  const { arch, cpuModel, machine = 1, os } = spec
  if (arch === 'arm64') return [BASE_MODEL, 'host'].includes(cpuModel) ? arm64Cpu(accelerator) : cpuModel
  return (
    LAYOUTS[machine].cpu(spec, accelerator) + (os === 'windows' && accelerator === 'kvm' ? `,${HYPER_V}` : '')
  )
}

const directBoot = ({ linux }: MachinePaths): string[] =>
  linux === undefined ? [] : ['-kernel', linux.kernel, '-initrd', linux.initrd, '-append', linux.options]

/** Everything goes into the log, whether or not a client is connected. The keeper truncates the log while QEMU appends to it. */
const serialPort = ({ console, serialLog }: MachinePaths): string =>
  `socket,id=serial0,path=${escaped(console)},server=on,wait=off,logfile=${escaped(serialLog)},logappend=on`

/** QEMU may not start other programs, unless its helper program has to join a bridge. */
const sandbox = ({ spec }: QemuMachine, { taps }: MachinePaths): string =>
  taps === undefined && spec.nics.some(({ kind }) => kind === 'bridge')
    ? 'on,obsolete=deny,resourcecontrol=deny'
    : 'on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny'

const firmwareOf = ({ firmware }: MachinePaths): string[] =>
  firmware === undefined ? [] : ['pflash0=firmware0', 'pflash1=firmware1']
