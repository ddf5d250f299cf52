/**
 * Asks QEMU which CPU and machine type a guest has, and which this host can offer. Both are read from a machine that
 * QEMU has built, never from a spec: QEMU drops the features that a host lacks, and the program that runs a guest may
 * be older than the one that is installed.
 */
import { Duplex } from 'node:stream'
import { z } from 'zod'
import { ADDRESS_BITS_MAX, type Engine, type Platform } from '../../../protocols/move/messages.ts'
import { arm64Cpu, machineOf } from './command-line.ts'
import type { Accelerator } from './machine.ts'
import { connectQmp, type Qmp } from './qmp.ts'
import { runTool, spawnTool } from '../common/tools.ts'
import { archOfMachine, SYSTEMS } from './architectures.ts'
import { textOf } from '../../base/files.ts'
import type { Arch } from '../../vm/hardware.ts'

/** The timeout for each step of probing QEMU. A whole probe takes 0.2 s on an idle host. */
const PLATFORM_MS = 30_000
/** The timeout for a whole probe. A shorter limit would make a very busy host repeat the probe without end. */
const PROBE_MS = 4 * PLATFORM_MS
/**
 * The most properties of a CPU that are asked for at once. There are more than a hundred, and on a busy host QEMU's
 * other commands would time out behind them.
 */
const BATCH = 6

const versionSchema = z.object({
  qemu: z.object({ major: z.number(), minor: z.number(), micro: z.number() }),
})
const cpusSchema = z.tuple([z.object({ 'qom-path': z.string() })], z.unknown())
const expansionSchema = z.object({ model: z.object({ props: z.record(z.string(), z.unknown()) }) })
const machinesSchema = z.array(z.object({ name: z.string() }))
const modelsSchema = z.array(
  z.object({ name: z.string(), 'unavailable-features': z.array(z.string()).default([]) }),
)

/** Returns the accelerator, version, machine type and CPU of a running QEMU. */
export async function engineOf(qmp: Pick<Qmp, 'execute'>): Promise<Required<Omit<Engine, 'cards'>>> {
  const ask = async <T>(schema: z.ZodType<T>, command: string, args = {}): Promise<T> =>
    schema.parse(await qmp.execute(command, args, PLATFORM_MS))
  const read = (path: string, property: string) => ask(z.unknown(), 'qom-get', { path, property })
  const [{ qemu }, kvm, [{ 'qom-path': cpu }], type] = await Promise.all([
    ask(versionSchema, 'query-version'),
    ask(z.object({ enabled: z.boolean() }), 'query-kvm'),
    ask(cpusSchema, 'query-cpus-fast'),
    read('/machine', 'type'),
  ])
  const driver = kvm.enabled ? 'kvm' : 'tcg'
  const machine = String(type).replace(/-machine$/, '')
  const engine = { driver, version: `${qemu.major}.${qemu.minor}.${qemu.micro}`, machine }
  if (archOfMachine(machine) === 'arm64') return { ...engine, cpu: cpuOfArm64(driver) }
  const { model: most } = await ask(expansionSchema, 'query-cpu-model-expansion', {
    type: 'static',
    model: { name: 'max' },
  })
  // Only the features of the model `max` are queried, because it has all features that depend on the host. QEMU
  // provides other features, such as topoext, on every host.
  const possible = Object.keys(most.props).filter((name) => most.props[name] === true)
  const unread = ['type', 'vendor', 'phys-bits', ...possible]
  const values: unknown[] = []
  while (unread.length > 0)
    values.push(...(await Promise.all(unread.splice(0, BATCH).map((property) => read(cpu, property)))))
  const [model, vendor, bits, ...has] = values
  return {
    ...engine,
    cpu: {
      model: String(model).replace(/-x86_64-cpu$/, ''),
      vendor: String(vendor),
      addressBits: Number(bits),
      features: possible.filter((_, at) => has[at] === true).toSorted(),
    },
  }
}

/**
 * Probes what this host can offer to guests. It has QEMU build a machine with the best possible CPU, and never runs
 * that machine.
 */
export async function platformOf(accelerator: Accelerator, arch: Arch = 'x86-64'): Promise<Platform> {
  if (arch === 'arm64') return platformOfArm64(accelerator)
  const options = [
    ['-machine', machineOf(arch, accelerator), '-cpu', 'max', '-m', '16M'],
    ['-S', '-nodefaults', '-no-user-config', '-display', 'none', '-qmp', 'stdio'],
  ]
  const { child } = spawnTool(SYSTEMS[arch].program, options.flat(), { timeout: PROBE_MS })
  try {
    const qmp = await connectQmp(
      Duplex.from({ readable: child.stdout, writable: child.stdin }),
      'QEMU',
      PLATFORM_MS,
    )
    const { cpu, version } = await engineOf(qmp)
    const machines = machinesSchema.parse(await qmp.execute('query-machines', {}, PLATFORM_MS))
    const models = modelsSchema.parse(await qmp.execute('query-cpu-definitions', {}, PLATFORM_MS))
    return {
      driver: accelerator,
      version,
      machines: machines.map(({ name }) => name),
      // The emulator supports any physical address width, whatever its CPU model reports.
      cpu: accelerator === 'kvm' ? cpu : { ...cpu, addressBits: ADDRESS_BITS_MAX },
      models: Object.fromEntries(
        models.map((each) => [each.name, [...new Set(each['unavailable-features'])]]),
      ),
    }
  } finally {
    child.kill('SIGKILL')
  }
}

/**
 * Describes the CPU of arm64 guests. KVM exposes the host's own cores, so the core type (MIDR) serves as the vendor. A
 * running guest then moves only between hosts with the same core type.
 */
function cpuOfArm64(accelerator: Accelerator): Platform['cpu'] {
  const midr =
    accelerator === 'kvm' ? textOf('/sys/devices/system/cpu/cpu0/regs/identification/midr_el1') : ''
  return { model: arm64Cpu(accelerator), vendor: `Arm ${midr}`.trim(), addressBits: 0, features: [] }
}

async function platformOfArm64(driver: Accelerator): Promise<Platform> {
  const { machine, program } = SYSTEMS.arm64
  const { stdout } = await runTool(program, ['--version'], PLATFORM_MS)
  const version = z.string().parse(/\d+\.\d+\.\d+/.exec(stdout)?.[0])
  return {
    driver,
    version,
    machines: [machine],
    cpu: cpuOfArm64(driver),
    ...(driver === 'kvm' && { models: { host: [], max: [] } }),
  }
}

/**
 * Limits a guest's physical address bits to the host's. Before version 3 of the virtual hardware layout, a guest
 * reports 40 bits even on a host with 39, but it cannot be using more than the host has.
 */
export function withReachableBits(
  engine: Required<Omit<Engine, 'cards'>>,
  host: Platform | undefined,
): Engine {
  const { cpu, driver } = engine
  if (host?.driver !== driver) return engine
  return { ...engine, cpu: { ...cpu, addressBits: Math.min(cpu.addressBits, host.cpu.addressBits) } }
}
