/** What a person reads at a terminal, and what a pipe keeps. */
import test from 'ava'
import { COMMANDS } from '../../../node/cli/commands.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { fakeIo, jobView, type Replies, served, type, vmView } from './support.ts'
import { summary } from '../../../node/cli/output/job-summary.ts'
import { localTime, withLocalTimes } from '../../../node/cli/input/times.ts'

/** The commands that change nothing, or that run until the user ends them. So do all `list`, `show` and `sim` commands. */
const WITHOUT_ENDING =
  `up, status, ui, doctor, events, audit verify, top, history, capacity, alert test, raft health,
  raft cuts, vm plan, vm explain, vm console, vm exec, vm ssh, vm forward, vm logs, vm points, backup key, image catalog,
  image locations, image copies, df, plan, policy test, fleet status, fleet sites, fleet history, diff, schema, import, network tunnels,
  vm deleted, volume deleted, network check, usage, device scan, driver check, config validate, version, completion, help`.split(
    /,\s+/,
  )

/** Types a command at a terminal, and returns both output streams as the screen shows them. */
async function screenOf(line: string, replies: Replies = {}): Promise<string> {
  const peer = await served({
    'job.show': { ...jobView, state: 'done', result: { to: 'hill/mast' } },
    ...replies,
  })
  let screen = ''
  const write = (text: string): void => void (screen += text)
  const io = fakeIo({ stdoutTty: true, columns: 200, out: write, err: write })
  await type(peer, [...line.split(' '), '--no-color'], io)
  await peer.end()
  return screen.trimEnd()
}

test('every command that changes something has an ending', (t) => {
  const changing = COMMANDS.map(({ name }) => name).filter(
    (name) => !/^sim | (list|show)$/.test(name) && !WITHOUT_ENDING.includes(name),
  )
  t.deepEqual(
    COMMANDS.filter(({ ending }) => ending !== undefined).map(({ name }) => name),
    changing,
  )
})

test('no command shows an empty or internal field, and none that changes something ends with a field', async (t) => {
  // These commands would wait, or use the files or the network of this machine.
  const skipped =
    /^(ui|top|doctor|sim .*|config .*|image kernel|vm (export|import|console|exec|ssh|forward))$/
  for (const { arguments: words = [], ending, isLocal, name, options = [], worksOn } of COMMANDS) {
    if (isLocal || worksOn || skipped.test(name)) continue
    const yes = options.some(({ flags }) => flags.includes('--yes')) ? ['--yes'] : []
    const screen = await screenOf([name, ...words.map(() => 'web'), ...yes].join(' '))
    t.notRegex(screen, /^[a-z ]+: +-$|^(epoch|host id):|undefined/m, name)
    // Without a file, `site prices` only reads.
    if (ending !== undefined && name !== 'site prices')
      t.notRegex(screen.split('\n').at(-1) ?? '', /^$|\S {2}/, name)
  }
})

test('the last line says what has happened, and no more', async (t) => {
  const rows = {
    'vm create web --image debian-12': 'web was created and started on crane',
    'vm create web --image debian-12 --no-start': 'web was created on crane, and is stopped',
    'vm create web --image debian-12 --detach': 'web was created, and crane is going to start it',
    'vm create web --image debian-12 --dry-run': 'dry run: nothing was changed',
    'vm stop web -o wide': 'web is stopped on harbour/crane',
    'vm move web --to hill': 'moved web to hill/mast in 0 ms',
    'vm move web --to hill --detach': `the job has started; to follow it: godwit job watch ${jobView.id}`,
  }
  for (const [line, last] of Object.entries(rows)) t.is((await screenOf(line)).split('\n').at(-1), last)
  t.is(await screenOf('vm delete web db --yes'), 'web was deleted\ndb was deleted')
  t.notRegex(await screenOf('vm delete web db --dry-run'), /was deleted/)
  t.regex(
    await screenOf('peer drain crane --move-vms', { 'vm.list': [] }),
    /has no VMs; .* --undo --move-back$/,
  )
  const unchanged = { id: vmView.id, name: 'web', state: 'running', atOnce: [], atNextStart: [] }
  t.regex(await screenOf('vm set web --cpus 2', { 'vm.set': unchanged }), /web was not changed$/)
})

test('a command that has failed for one name, or is only queued, does not claim success', async (t) => {
  const start = ({ name }: { name: string }) =>
    name === 'web' ? ok(vmView) : failed({ code: 'NOT_FOUND', what: 'vm', name })
  t.regex(
    await screenOf('vm start web db', { 'vm.start': start }),
    /named db[^]*\nweb is running on harbour\/crane\nthe command succeeded only in part.*$/,
  )
  t.regex(
    await screenOf('vm delete hill/web --queue --yes', QUEUED),
    /^not carried out yet: queued for hill.*$/,
  )
})

const QUEUED: Replies = {
  'queue.look': {
    waiting: {
      id: '01JD0000000000000000000001',
      mesh: 'm',
      site: 'hill',
      vm: 'web',
      seen: 'x',
      jobs: [],
      images: [],
    },
  },
}

test('empty columns and internals are shown when they are asked for', async (t) => {
  const well = { 'vm.list': [vmView] }
  t.notRegex(await screenOf('vm list', well), /WHY/)
  t.regex(await screenOf('vm list -c name,why', well), /WHY/)
  t.regex(await screenOf('vm show web -o wide'), /^epoch:/m)
  t.is(await screenOf('vm list', { 'vm.list': [] }), 'none')
})

test('backup prune ends with the number of deleted backups', (t) => {
  const pruned = (result: Record<string, string>): string =>
    summary({ ...jobView, kind: 'backup-prune', subject: '/b', result }, true)
  t.regex(pruned({ deleted: '2: a, b' }), /\ndeleted 2 backups from \/b in .*\n$/)
  t.regex(pruned({ deleted: 'none' }), /\ndeleted no backup from /)
  t.regex(pruned({ wouldDelete: '1: a' }), /\nfound 1 backup to delete from /)
})

test('an import names its image only once', (t) => {
  const job = { ...jobView, kind: 'image-import', subject: 'router', result: { name: 'router' } } as const
  t.notRegex(summary(job, true), /name/)
})

test('a restore under another name ends with the name of the new VM', (t) => {
  const restored = (result: Record<string, string>): string =>
    summary({ ...jobView, kind: 'backup-restore', subject: 'web', result }, true)
  t.regex(restored({ copy: 'web-saved' }), /\nrestored web as web-saved in .*\n$/)
  t.regex(restored({}), /^restored web in /m)
})

test('vm show names the last backup of that VM, and not of a namesake', async (t) => {
  const shown = (of: string): Promise<string> => {
    const result = { of, place: '/b', time: new Date(fakeIo().nowMs() - 7_200_000).toISOString() }
    return screenOf('vm show web', { 'job.list': [{ ...jobView, kind: 'backup', state: 'done', result }] })
  }
  t.regex(await shown(vmView.id), /^last known backup: 2h.* ago, in \/b$/m)
  t.notRegex(await shown('another'), /backup/)
})

test('vm set says what it has changed, and from when', async (t) => {
  const changed = { id: vmView.id, name: 'web', state: 'running', atOnce: ['disks'], atNextStart: ['cpus'] }
  t.regex(
    await screenOf('vm set web --add-disk 1GiB --cpus 2', { 'vm.set': changed }),
    /\nweb was changed: disk added \(in effect now\); CPUs \(from its next start\)$/,
  )
})

test('messages have local times, except in commands and file names', async (t) => {
  const iso = '2027-01-04T16:34:27.466Z'
  t.is(withLocalTimes(`from ${iso} until ${iso}.`), `from ${localTime(iso)} until ${localTime(iso)}.`)
  for (const text of [`vm restore web --at ${iso}`, `saved /a/${iso}`, `read ${iso}.log`])
    t.is(withLocalTimes(text), text)
  t.regex(await screenOf('vm stop hill/web --queue', QUEUED), /until [\d-]+ [\d:]+; /)
})

test('a limited site is described without its old rights or the name of a request', async (t) => {
  t.is(
    await screenOf('site limit hill --dry-run', { 'site.limit': { site: 'hill' } }),
    'site hill would be limited\ndry run: nothing was changed',
  )
  const refusal = failed({ code: 'SITE_LIMITED', what: 'vm.stop', site: 'hill', at: 'harbour' })
  t.regex(await screenOf('vm stop web', { 'vm.stop': () => refusal }), /concerns site harbour$/m)
})

test('a refusal by role does not name the request', async (t) => {
  const refusal = failed({ code: 'NOT_ALLOWED', what: 'vm.stop', rights: 'a viewer', why: 'it is a change' })
  t.regex(await screenOf('vm stop web', { 'vm.stop': () => refusal }), /: the command is refused: /)
})

test('a list that a command has emptied is not shown as none', async (t) => {
  const screen = await screenOf('site witness hill --remove', { 'site.witness': [], 'site.witnesses': [] })
  t.is(screen, 'site hill has no witness at another site')
})

test('a job ends with a sentence, and a pipe also gets its ids', (t) => {
  const sleep = { ...jobView, kind: 'sleep', subject: 'heron', result: {} } as const
  t.regex(summary(sleep, true), /^put heron to sleep in /m)
  const move = { ...jobView, result: { checked: 'command 1, tcp:22' } }
  t.regex(summary(move, true), /passed +2 checks\n/)
  t.is(summary(move), summary(move, true))
  const imported = { ...jobView, kind: 'image-import', result: { image: 'a'.repeat(64) } } as const
  t.regex(summary(imported), /image +a{64}\n/)
  t.notRegex(summary(imported, true), /a{64}/)
})

test('a piped status has the fields of every release', async (t) => {
  const peer = await served()
  t.teardown(peer.end)
  const { stdout } = await type(peer, ['status'])
  const fields =
    `peer, site, removed, peers, vms, jobs, images, clock, cut off from, groups, damaged logs, halted groups,
    rivals, data folder, driver, http, up for, version, mesh, id`.split(/,\s+/)
  for (const field of fields) t.regex(stdout, new RegExp(`^${field}: `, 'm'))
  t.regex(stdout, /^harbour\/crane sees /m)
  t.regex(stdout, /^ready: {10}yes$/m)
})
