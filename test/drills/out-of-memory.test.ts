/** The kernel kills a real guest for lack of memory, inside a control group that the test has made. It needs root. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { removeGroup } from '../../node/drivers/common/control-group.ts'
import { machinesIn, Mesh, until } from '../e2e/support.ts'
import { smallImage } from '../guest/server-image.ts'
import { SmallGuests } from './small-guests.ts'

const MIB = 1024 ** 2
/** The memory that the control group has for the guest, which needs more than 512 MiB. */
const SPARE_MIB = 300

/** In cgroup v2 the group is made at the top, because a group with processes cannot pass a controller on. */
const [, OWN_V1] = /^\d+:memory:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8')) ?? []
const GROUP = join(
  '/sys/fs/cgroup',
  OWN_V1 === undefined ? '' : `memory${OWN_V1}`,
  `godwit-test-${process.pid}`,
)

/** Limits the group to the memory that its processes use, and `spareMiB` more. */
function limitMemory(spareMiB: number): void {
  const write = (name: string, value: number): void => {
    if (existsSync(join(GROUP, name))) writeFileSync(join(GROUP, name), String(value))
  }
  const [, used] = /^(?:total_rss|anon) (\d+)$/m.exec(readFileSync(join(GROUP, 'memory.stat'), 'utf8')) ?? []
  for (const name of ['memory.swappiness', 'memory.swap.max']) write(name, 0)
  for (const name of ['memory.limit_in_bytes', 'memory.max']) write(name, Number(used) + spareMiB * MIB)
}

test('the operator learns that the kernel has killed a guest, and the peer survives', async (t) => {
  t.timeout(600_000)
  const mesh = new Mesh()
  mkdirSync(GROUP)
  t.teardown(() => mesh.close(() => removeGroup(GROUP)))
  const prefix = ['sh', '-ec', 'echo $$ >"$0/cgroup.procs"; exec "$@"', GROUP]
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', memoryMiB: 1_024, prefix })
  await mesh.form(quay)
  // The operator's commands run outside the control group.
  const guests = new SmallGuests(mesh, { ...quay, prefix: [] })
  await guests.godwit(`image import small ${await smallImage()}`)
  limitMemory(SPARE_MIB)
  // The small Linux writes to all its memory while it boots.
  await guests.godwit('vm create web --image small --memory 512MiB --cpus 1')
  const events = async (): Promise<string> => (await guests.godwit('events')).out
  await until('the cause', async () => /ran out of memory/.test(await events()), 20_000)
  const cause = /kernel killed the guest, because its control group ran out of memory/
  t.regex(await events(), cause)
  await until(
    '`vm show` to name it',
    async () => cause.test((await guests.godwit('vm show web')).out),
    20_000,
  )
  t.like(quay.process, { exitCode: null, signalCode: null })

  limitMemory(2_048)
  await guests.ready('web')
  const [machine] = await machinesIn(quay.folder)
  const scoreOf = (pid = 0): number => Number(readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'))
  t.true(scoreOf(machine?.guest.pid) > scoreOf(quay.process?.pid))

  // A kill by an operator is not blamed on memory.
  process.kill(machine?.guest.pid ?? Number.NaN, 'SIGKILL')
  await until('the second cause', async () => /a signal from outside/.test(await events()), 20_000)
  t.log(await events())
})
