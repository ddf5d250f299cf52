/**
 * Makes the QEMU command line of a VM from its spec. The function is pure, so a guest finds the same machine on every
 * host. The devices come from the VM's machine layout (layouts/).
 *
 * Never change what existing VMs get: machine type, CPU model, node names, device ids or PCI addresses. A guest would
 * find other hardware after a move or restart. For other hardware add a layout.
 * test/node/drivers/qemu/command-line.test.ts compares with recorded command lines.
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
import { tpmDevice } from './firmware/tpm.ts'
import { BASE_MODEL } from '../../vm/cpu-levels.ts'
import { type Arch, archOf } from '../../vm/hardware.ts'

/** The oldest QEMU version that has the machine types of architectures.ts. */
export const QEMU_MIN = '7.2'

const LAYOUTS = { 1: layoutOne, 2: layoutTwo, 3: layoutThree, 4: layoutFour, 5: layoutFive }

/**
 * The watchdog device, at a PCI address that no layout uses. When it fires, QEMU only pauses the guest and stays in the
 * run state `watchdog`. So a peer that was down still learns of the event, and node/features/vms/health/ decides when
 * the guest is restarted.
 */
const WATCHDOG = ['-device', 'i6300esb,id=watchdog,bus=pcie.0,addr=1e', '-action', 'watchdog=pause']

/** A USB tablet for Windows, which has no driver for the pointer device that VMs usually get. */
const TABLET = ['-device', INPUT_USB, '-device', 'usb-tablet,id=tablet,bus=input-usb.0']

/**
 * The Hyper-V enlightenments that KVM has on every CPU, so they never prevent a move. With them Windows idles, and does
 * not mistake a slow host for a hung CPU.
 */
const HYPER_V =
  'hv-relaxed,hv-vapic,hv-spinlocks=0x1fff,hv-vpindex,hv-runtime,hv-time,hv-synic,hv-stimer,hv-ipi'

/** Lets only the firmware write the UEFI variables. Otherwise the guest's kernel could replace the Secure Boot keys. */
const SECURE_FLASH = ['-machine', 'smm=on', '-global', 'driver=cfi.pflash01,property=secure,value=on']

/** Returns the arguments for the QEMU program of the VM's architecture (architectures.ts). */
export function commandLine(machine: QemuMachine, paths: MachinePaths, accelerator: Accelerator): string[] {
  const { spec, vm } = machine
  const layout = LAYOUTS[spec.machine ?? 1]
  const options: string[][] = [
    ['-name', `guest=${escaped(spec.name)}`],
    ['-uuid', uuidOf(vm)],
    ['-machine', [machineOf(archOf(spec), accelerator), ...firmwareOf(paths)].join(',')],
    ['-cpu', cpuOf(spec, accelerator, paths)],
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
    // The guest sees the spec's UUID instead of the value of -uuid. Two VMs may share the spec's UUID, so
    // guest-start.ts identifies a QEMU by -uuid.
    spec.uuid === undefined ? [] : ['-smbios', `type=1,uuid=${spec.uuid}`],
    directBoot(paths),
  ]
  return options.flat()
}

/** Returns the value of `-machine`. Under KVM an arm64 guest gets the interrupt controller of its host. */
export const machineOf = (arch: Arch, accelerator: Accelerator): string =>
  `type=${SYSTEMS[arch].machine},accel=${accelerator}` +
  (arch === 'arm64' ? `,gic-version=${accelerator === 'kvm' ? 'host' : 3}` : '')

/**
 * Returns the default CPU model for arm64. KVM has no portable model. The emulator's `max` is avoided because it is
 * slow and changes with QEMU's version.
 */
export const arm64Cpu = (accelerator: Accelerator): string => (accelerator === 'kvm' ? 'host' : 'cortex-a72')

function cpuOf(spec: QemuMachine['spec'], accelerator: Accelerator, { pci }: MachinePaths): string {
  const { arch, cpuModel, machine = 1, os } = spec
  if (arch === 'arm64') return [BASE_MODEL, 'host'].includes(cpuModel) ? arm64Cpu(accelerator) : cpuModel
  return (
    LAYOUTS[machine].cpu(spec, accelerator, pci) +
    (os === 'windows' && accelerator === 'kvm' ? `,${HYPER_V}` : '')
  )
}

const directBoot = ({ linux }: MachinePaths): string[] =>
  linux === undefined ? [] : ['-kernel', linux.kernel, '-initrd', linux.initrd, '-append', linux.options]

/**
 * Returns the chardev of the serial port. All output is logged, whether or not a client is connected. The keeper
 * truncates the log while QEMU appends to it.
 */
const serialPort = ({ console, serialLog }: MachinePaths): string =>
  `socket,id=serial0,path=${escaped(console)},server=on,wait=off,logfile=${escaped(serialLog)},logappend=on`

/** Returns the value of `-sandbox`. QEMU may start other programs only if it needs its bridge helper. */
const sandbox = ({ spec }: QemuMachine, { taps }: MachinePaths): string =>
  taps === undefined && spec.nics.some(({ kind }) => kind === 'bridge')
    ? 'on,obsolete=deny,resourcecontrol=deny'
    : 'on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny'

const firmwareOf = ({ firmware }: MachinePaths): string[] =>
  firmware === undefined ? [] : ['pflash0=firmware0', 'pflash1=firmware1']
