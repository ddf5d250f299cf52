/**
 * Asks QEMU what a guest has, and what guests can have on this host. Both are read from a machine that QEMU has built, never from a
 * spec: QEMU drops the features that a host lacks, and the program that runs a guest may be older than the one that is installed.
 */
import { createInterface } from 'node:readline'
import { z } from 'zod'
import { ADDRESS_BITS_MAX, type Engine, type Platform } from '../../../protocols/move/messages.ts'
import { MACHINE_TYPE } from './command-line.ts'
import type { Accelerator } from './machine.ts'
import type { Qmp } from './qmp.ts'
import { spawnBriefQemu } from './tools.ts'

/** QEMU answers in 0.2 s on an idle host. */
const PLATFORM_MS = 30_000

type Asked = Pick<Qmp, 'execute'>

const versionSchema = z.object({
  qemu: z.object({ major: z.number(), minor: z.number(), micro: z.number() }),
})
const cpusSchema = z.tuple([z.object({ 'qom-path': z.string() })], z.unknown())
const expansionSchema = z.object({ model: z.object({ props: z.record(z.string(), z.unknown()) }) })
const machinesSchema = z.array(z.object({ name: z.string() }))
const modelsSchema = z.array(
  z.object({ name: z.string(), 'unavailable-features': z.array(z.string()).default([]) }),
)
const answerSchema = z.object({
  return: z.unknown().optional(),
  error: z.object({ desc: z.string() }).optional(),
})

/** Of the machine that this QEMU runs. */
export async function engineOf({ execute }: Asked): Promise<Required<Engine>> {
  const [{ qemu }, kvm, [{ 'qom-path': cpu }], { model: most }] = await Promise.all([
    execute('query-version').then((answer) => versionSchema.parse(answer)),
    execute('query-kvm').then((answer) => z.object({ enabled: z.boolean() }).parse(answer)),
    execute('query-cpus-fast').then((answer) => cpusSchema.parse(answer)),
    execute('query-cpu-model-expansion', { type: 'static', model: { name: 'max' } }).then((answer) =>
      expansionSchema.parse(answer),
    ),
  ])
  const read = (path: string, property: string): Promise<unknown> => execute('qom-get', { path, property })
  // `max` has all features that depend on the host. Others, such as topoext, QEMU gives on every host.
  const possible = Object.keys(most.props).filter((name) => most.props[name] === true)
  const [machine, model, vendor, bits, ...has] = await Promise.all([
    read('/machine', 'type'),
    ...['type', 'vendor', 'phys-bits', ...possible].map((property) => read(cpu, property)),
  ])
  return {
    driver: kvm.enabled ? 'kvm' : 'tcg',
    version: `${qemu.major}.${qemu.minor}.${qemu.micro}`,
    machine: String(machine).replace(/-machine$/, ''),
    cpu: {
      model: String(model).replace(/-x86_64-cpu$/, ''),
      vendor: String(vendor),
      addressBits: Number(bits),
      features: possible.filter((_, at) => has[at] === true).toSorted(),
    },
  }
}

/** Builds a machine with the best CPU of this host, which never runs. @throws Error with QEMU's last line. */
export async function platformOf(accelerator: Accelerator): Promise<Platform> {
  const options = [
    ['-machine', `${MACHINE_TYPE},accel=${accelerator}`, '-cpu', 'max', '-m', '16M'],
    ['-S', '-nodefaults', '-no-user-config', '-display', 'none', '-qmp', 'stdio'],
  ]
  const qemu = spawnBriefQemu(options.flat(), PLATFORM_MS)
  const lines = createInterface({ input: qemu.process.stdout })[Symbol.asyncIterator]()
  const nextAnswer = async (): Promise<unknown> => {
    for (let line = await lines.next(); line.done !== true; line = await lines.next()) {
      const answer = answerSchema.parse(JSON.parse(line.value))
      if (answer.error !== undefined) throw new Error(answer.error.desc)
      if (answer.return !== undefined) return answer.return
    }
    throw new Error((await qemu.lastLine) || `QEMU did not answer within ${PLATFORM_MS / 1_000} s`)
  }
  // QEMU answers in the order of the commands.
  let last: Promise<unknown> = Promise.resolve()
  const execute: Asked['execute'] = (command, args = {}) => {
    qemu.process.stdin.write(`${JSON.stringify({ execute: command, arguments: args })}\n`)
    return (last = last.then(nextAnswer))
  }
  try {
    await execute('qmp_capabilities')
    const { cpu, version } = await engineOf({ execute })
    const machines = machinesSchema.parse(await execute('query-machines'))
    const models = modelsSchema.parse(await execute('query-cpu-definitions'))
    return {
      driver: accelerator,
      version,
      machines: machines.map(({ name }) => name),
      // The emulator has every address, whatever its CPU claims.
      cpu: accelerator === 'kvm' ? cpu : { ...cpu, addressBits: ADDRESS_BITS_MAX },
      models: Object.fromEntries(
        models.map((each) => [each.name, [...new Set(each['unavailable-features'])]]),
      ),
    }
  } finally {
    qemu.process.kill('SIGKILL')
  }
}
