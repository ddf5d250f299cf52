/**
 * Starts a guest, prints what its process is as JSON, and kills its keeper; for tests that run it in namespaces of their own.
 *
 *   node launched-guest.ts FOLDER DRIVER SPEC [USER]
 */
import { readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import type { Machine } from '../../../../node/drivers/guests.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { realUntil } from '../../../contracts/until.ts'
import { freshVms, machineConfig } from './machines.ts'
import { statusOf } from './process-status.ts'

const [folder = '', driver, spec = '', user] = process.argv.slice(2)
if (user !== undefined) {
  process.setgroups?.([])
  process.setgid?.(Number(user))
  process.setuid?.(Number(user))
}
const vm = freshVms()(1)
const path = join(folder, 'disk.raw')
writeFileSync(path, Buffer.alloc(1024 ** 2))
const notes: string[] = []
const hypervisor = await openHypervisor({
  note: (text) => void notes.push(text),
  folder: join(folder, 'machines'),
  accelerator: driver === 'kvm' ? 'kvm' : 'tcg',
})
let hasEnded = false
hypervisor.onEvent(({ kind }) => (hasEnded ||= kind === 'exited'))
const config = machineConfig({
  vm,
  disks: [{ path, format: 'raw' }],
  spec: JSON.parse(spec) as Record<string, unknown>,
})
try {
  const { pid = 0 } = await toPromise<Machine>((done) => hypervisor.start(config, done))
  const [usage] = await toPromise<object[]>((done) => hypervisor.usage(done))
  const facts = {
    ...statusOf(pid),
    ...usage,
    notes: notes.join('\n'),
    line: readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' '),
    files: readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`)),
    listening: readFileSync('/proc/net/tcp', 'utf8'),
    taps: readdirSync('/sys/class/net/br0/brif'),
  }
  process.kill(Number(readFileSync(join(folder, 'machines', vm, 'process'), 'utf8').split(' ')[0]), 'SIGKILL')
  await realUntil(() => hasEnded, 10_000)
  process.stdout.write(JSON.stringify(facts))
} catch (error) {
  process.stdout.write(JSON.stringify({ error: (error as Error).message }))
}
await toPromise<void>((done) => hypervisor.kill(vm, done))
await hypervisor.close()
