/** What drills say about a guest's boot, and how long the findings of drills, verifications and backups last. */
import test from 'ava'
import { showVms } from '../../../../node/features/vms/list.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { Life } from '../../../../node/vm/boot-trial.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import type { Listing } from '../../../../storage/backup/backups.ts'
import { TypedMesh } from '../../typed-mesh.ts'

const DRILL = 'backup drill /nas aa/web --plain --timeout 12m'

/** The VM runs at aa, and a host of bb has the repository. */
class Backups extends TypedMesh {
  readonly id: string

  constructor() {
    super([2, 1])
    this.id = this.running('web', 'aa-1')
    this.run(15_000)
  }

  /** Sets what a look finds at the VM itself, and at the guests of its drills. */
  lives(own: Partial<Life>, restored: Partial<Life>): void {
    for (const host of this.cluster.hosts) host.lifeOf = (vm) => (vm === this.id ? own : restored)
  }

  /** Starts a drill, and returns its job's error. The terminal would give up before a drill's ten minutes have passed. */
  drill(): string {
    const { job } = this.value<{ job: string }>('bb-1', 'backup.drill', { name: 'aa/web', path: '/nas' })
    this.until('the drill ends', () => this.job('bb-1', job)?.state !== 'running', 700_000)
    return this.job('bb-1', job)?.error ?? ''
  }

  backupProblems(): string[] {
    this.run(90_000)
    return this.problems('bb-1')
      .filter(({ kind }) => /drill|boot|verif|backup/.test(kind))
      .map(({ kind, level }) => `${level} ${kind}`)
  }

  loss(): string | undefined {
    this.run(90_000)
    return this.value<Answer<'vm.list'>>('aa-2', 'vm.list', {}).find(({ id }) => id === this.id)?.loss?.host
      .kind
  }

  /** Returns all that the VM's host says in the coming time about what the VM would lose. */
  lossesWithin(ms: number): Set<string | undefined> {
    const seen = new Set<string | undefined>()
    for (let step = 0; step < ms / 50; step++) {
      this.run(50)
      const context = this.host('aa-1').node?.context
      if (context !== undefined) seen.add(showVms(context)[0]?.loss?.host.kind)
    }
    return seen
  }

  restart(name: string): void {
    this.host(name).kill()
    this.host(name).start()
  }
}

async function backedUp(): Promise<Backups> {
  const mesh = new Backups()
  await mesh.type('vm backup aa/web --to /nas --plain', 'bb-1')
  return mesh
}

test('a drill names its sign, and one that fails is a problem until a later one passes', async (t) => {
  const mesh = await backedUp()
  mesh.lives({}, { deadEnd: 'firmware' })
  const beganMs = mesh.world.nowMs
  t.regex(await mesh.type(DRILL, 'bb-1', 1), /its firmware finds nothing to boot/)
  t.true(mesh.world.nowMs - beganMs < 60_000)
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])

  for (const name of ['aa-1', 'bb-1']) mesh.restart(name)
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])
  await mesh.type('vm move web --to aa-2 --yes')
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])

  mesh.lives({}, { sign: 'balloon' })
  t.regex(await mesh.type(DRILL, 'bb-1'), /its kernel reports its use of memory/)
  t.deepEqual(mesh.backupProblems(), [])
  t.deepEqual(mesh.context('bb-1').findings.vms(), [])
})

test('a drill that passes says nothing about the backups in another repository', async (t) => {
  const mesh = await backedUp()
  await mesh.type('vm backup aa/web --to /usb --plain', 'bb-1')
  mesh.lives({}, { deadEnd: 'firmware' })
  t.not(mesh.drill(), '')
  mesh.lives({}, { sign: 'agent' })
  await mesh.type(DRILL.replace('/nas', '/usb'), 'bb-1')
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])
})

test('a guest without a sign is a note, unless its VM has given one before', async (t) => {
  const mesh = await backedUp()
  mesh.lives({}, {})
  t.regex(await mesh.type(DRILL, 'bb-1', 1), /web was restored, boot not seen/)
  t.deepEqual(mesh.backupProblems(), ['watch unseen-boot'])

  mesh.lives({ sign: 'balloon' }, {})
  t.regex(mesh.drill(), /no sign of life within 10 minutes, although its VM has given one before/)
  mesh.lives({}, { sign: 'balloon' })
  t.is(mesh.drill(), '')
  mesh.lives({}, {})
  t.regex(mesh.drill(), /although its VM has given one before/)
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])
})

test('wait names the sign of a guest that has booted, and fails at a dead end', async (t) => {
  const mesh = new Backups()
  t.regex(await mesh.type('wait aa/web --for booted', 'bb-1'), /has booted: its agent answers/)
  mesh.lives({}, {})
  t.regex(await mesh.type('wait web --for booted --timeout 1m', 'aa-1', 5), /it gives no sign of life/)
  mesh.lives({ deadEnd: 'panic' }, {})
  t.regex(
    await mesh.type('wait web --for booted', 'aa-1', 1),
    /aa\/web does not boot: its kernel has panicked/,
  )
})

test('a failed verification lasts through new backups, until a verification succeeds', async (t) => {
  const mesh = await backedUp()
  const frames = mesh.cluster.places.repositories.get('/nas')?.frames ?? new Map<string, Uint8Array>()
  frames.delete(frames.keys().next().value ?? '')
  t.regex(await mesh.type('backup verify /nas --plain', 'bb-1', 1), /1 of 1 cannot be restored/)
  t.deepEqual(mesh.backupProblems(), ['act failed-verification'])
  await mesh.type('vm backup aa/web --to /nas --plain', 'bb-1')
  t.deepEqual(mesh.backupProblems(), ['act failed-verification'])
  const [damaged] = mesh.cluster.places.backupsIn('/nas')
  await mesh.type(`backup prune /nas aa/web --point ${damaged?.point.id} --plain --yes`, 'bb-1')
  await mesh.type('backup verify /nas --plain', 'bb-1')
  t.deepEqual(mesh.backupProblems(), [])
})

test('a backup that fails is a problem until a later one succeeds, also without a schedule', async (t) => {
  const mesh = await backedUp()
  const { job } = mesh.value<{ job: string }>('bb-1', 'backup.create', { name: 'aa/web', path: '/nas' })
  mesh.host('aa-1').kill()
  mesh.until('the backup fails', () => mesh.job('bb-1', job)?.state === 'failed', 300_000)
  mesh.host('aa-1').start()
  t.deepEqual(mesh.backupProblems(), ['act failed-backup'])
  await mesh.type('vm backup aa/web --to /nas --plain', 'bb-1')
  t.deepEqual(mesh.backupProblems(), [])
})

test('a failed drill is not disproved by a boot that was not seen, nor by an older backup', async (t) => {
  const mesh = await backedUp()
  const { backups } = mesh.value<Answer<'backup.list'>>('bb-1', 'backup.list', { path: '/nas' })
  await mesh.type('vm backup aa/web --to /nas --plain', 'bb-1')
  mesh.lives({}, { deadEnd: 'panic' })
  t.regex(mesh.drill(), /panicked/)
  mesh.lives({}, {})
  t.regex(mesh.drill(), /boot not seen/)
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])
  mesh.lives({}, { sign: 'agent' })
  await mesh.type(`${DRILL} --point ${backups[0]?.id}`, 'bb-1')
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])
  t.is(mesh.drill(), '')
  t.deepEqual(mesh.backupProblems(), [])
})

test('the failed drill of a replica is a problem until a later one passes', async (t) => {
  const mesh = new Backups()
  await mesh.type('vm protect web --replica bb')
  mesh.run(60_000)
  mesh.lives({}, { deadEnd: 'panic' })
  await mesh.type('site recover aa --to bb --drill', 'bb-1', 1)
  t.deepEqual(mesh.backupProblems(), ['act failed-replica-drill'])
  mesh.lives({}, { sign: 'agent' })
  await mesh.type('site recover aa --to bb --drill', 'aa-2')
  t.deepEqual(mesh.backupProblems(), [])
})

test('a scheduled backup counts only while its writer confirms it, and no drill speaks against it', async (t) => {
  const mesh = new Backups()
  await mesh.type('vm backup aa/web --to /nas --plain --every 1d', 'bb-1')
  t.is(mesh.loss(), 'since')
  mesh.host('bb-1').kill()
  t.is(mesh.loss(), 'unknown')
  mesh.restart('aa-1')
  t.is(mesh.loss(), 'unknown')
  mesh.host('bb-1').start()
  t.is(mesh.loss(), 'since')

  const listed = () => mesh.value<Answer<'backup.list'>>('bb-1', 'backup.list', { path: '/nas' }).backups
  await mesh.type(`backup prune /nas aa/web --point ${listed()[0]?.id} --plain --yes`, 'bb-1')
  t.is(mesh.loss(), 'since')
  t.is(listed().length, 1)

  mesh.lives({}, { deadEnd: 'panic' })
  t.not(mesh.drill(), '')
  t.is(mesh.loss(), 'whole')
})

test('a verification or a drill that finds no repository is a problem of the VMs that are scheduled there', async (t) => {
  for (const line of ['backup verify /nas --plain', DRILL]) {
    const mesh = new Backups()
    await mesh.type('vm backup aa/web --to /nas --plain --every 1d', 'bb-1')
    t.is(mesh.loss(), 'since')
    mesh.cluster.places.repositories.delete('/nas')
    await mesh.type(line, 'bb-1', 1)
    t.deepEqual(mesh.backupProblems(), ['act failed-backup'])
    t.is(mesh.loss(), 'unknown')
  }
})

test('a VM whose only record is damaged fails its drill and its verification', async (t) => {
  const mesh = await backedUp()
  const port = mesh.context('bb-1').ports.backups!
  const unreadable = [`points/${mesh.id}/${mesh.cluster.places.backupsIn('/nas')[0]?.point.id}`]
  port.list = (...terms) => (terms.at(-1) as Done<Listing>)(ok({ backups: [], unreadable }))
  t.regex(await mesh.type(DRILL, 'bb-1', 1), /damaged: no backup of aa\/web can be read/)
  t.deepEqual(mesh.backupProblems(), ['act failed-drill'])
  t.regex(await mesh.type('backup verify /nas aa/web --plain', 'bb-1', 1), /1 of 1 cannot be restored/)
  t.deepEqual(mesh.backupProblems(), ['act failed-verification'])
})

test('a host that has just restarted does not say that a VM has no copy', async (t) => {
  for (const line of ['vm protect aa/web --replica bb', 'vm backup aa/web --to /nas --plain --every 1d']) {
    const mesh = new Backups()
    await mesh.type(line, 'bb-1')
    t.is(mesh.loss(), 'since')
    mesh.restart('aa-1')
    const seen = mesh.lossesWithin(15_000)
    t.deepEqual([seen.has('since'), seen.has('whole')], [true, false])
  }
})

/** Schedules backups, damages the first, and lets its verification fail. Returns a function that undoes the damage. */
async function failVerification(mesh: Backups): Promise<() => void> {
  await mesh.type('vm backup aa/web --to /nas --plain --every 1d', 'bb-1')
  mesh.run(60_000)
  const frames = mesh.cluster.places.repositories.get('/nas')!.frames
  const [id, frame] = frames.entries().next().value!
  frames.delete(id)
  await mesh.type('backup verify /nas --plain', 'bb-1', 1)
  return () => frames.set(id, frame)
}

test('a peer that restarts while the site of a VM is off keeps its findings, and can disprove them', async (t) => {
  const mesh = new Backups()
  const mend = await failVerification(mesh)
  for (const name of ['aa-1', 'aa-2']) mesh.host(name).kill()
  mesh.restart('bb-1')
  mesh.run(60_000)
  for (const name of ['aa-1', 'aa-2']) mesh.host(name).start()
  t.deepEqual(mesh.backupProblems(), ['act failed-verification'])
  mend()
  await mesh.type('backup verify /nas --plain', 'bb-1')
  t.deepEqual(mesh.backupProblems(), [])
})

test('a host that has just restarted does not count a backup that has failed its verification', async (t) => {
  const mesh = new Backups()
  await failVerification(mesh)
  mesh.run(5_000)
  mesh.restart('aa-1')
  t.false(mesh.lossesWithin(60_000).has('since'))
})

test('a VM whose first scheduled backup has ended is not said to have no copy', async (t) => {
  const mesh = new Backups()
  await mesh.type('vm backup aa/web --to /nas --plain --every 1d', 'bb-1')
  mesh.until('the first backup', () => mesh.cluster.places.backupsIn('/nas').length > 0)
  mesh.run(1_000)
  t.false(mesh.lossesWithin(60_000).has('whole'))
})

test('a peer that restarts while it is cut off does not list no VMs in silence', async (t) => {
  const mesh = new Backups()
  for (const name of ['aa-1', 'aa-2']) mesh.host(name).kill()
  mesh.restart('bb-1')
  mesh.run(40_000)
  t.regex(await mesh.type('vm list', 'bb-1'), /warning: .*aa/)
})

test('no command calls a backup damaged that has a later key than this peer', async (t) => {
  const mesh = await backedUp()
  const port = mesh.context('bb-1').ports.backups!
  const backups = mesh.cluster.places.backupsIn('/nas')
  const later = `7${'Z'.repeat(25)}`
  const unreadable = [`points/${mesh.id}/${later}`, `points/abcdefgh-${later}/${later}`]
  port.list = (...terms) => (terms.at(-1) as Done<Listing>)(ok({ backups, unreadable, isReplaced: true }))
  for (const [line, code] of [
    ['backup list /nas --plain', 0],
    ['backup list', 0],
    ['backup restore /nas --all --plain --yes', 3],
    ['backup restore /nas aa/web --as copy --plain --yes', 3],
  ] as const) {
    const said = await mesh.type(line, 'bb-1', code)
    t.regex(said, /cannot be read with this key|with another key/, line)
    t.notRegex(said, /damaged|has changed/, line)
  }
})
