/** A peer of our own making behind the real control socket, for tests of the faces. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Failure } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { VERSION } from '../../../node/base/version.ts'
import type { Io } from '../../../node/cli/invocation.ts'
import { runCli } from '../../../node/cli/program.ts'
import type { Peer } from '../../../node/endpoints/control/peer.ts'
import { type ControlServer, serveControl } from '../../../node/endpoints/control/server.ts'
import { silentLog } from '../../../node/base/log.ts'
import { type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import type {
  EventView,
  GroupView,
  HealthView,
  HistoryView,
  ImageView,
  JobView,
  LinkView,
  LoadView,
  JournalCheckView,
  PeerView,
  ProblemView,
  SiteView,
  StatusView,
  TokenView,
  VmView,
} from '../../../node/rpc/views.ts'
import { sampleOf } from '../api/samples.ts'

export { VERSION }

export const peerView: PeerView = {
  id: '12D3KooWHarbour1',
  name: 'crane',
  site: 'harbour',
  self: true,
  state: 'alive',
  connected: true,
  path: null,
  rttMs: 0,
  addresses: ['/ip4/10.0.0.1/tcp/4710'],
  driver: 'tcg',
  cpus: 2,
  memoryMiB: 24_000,
  cpuLoad: 0.25,
  memoryUsed: 0.5,
  diskFreeBytes: 10 * 1024 ** 3,
  diskBytes: 40 * 1024 ** 3,
  diskUsedDaily: [74.5, 75],
  diskGrowthBytes: 200 * 1024 ** 2,
  diskFullAt: null,
  vms: 1,
  version: VERSION,
  labels: {},
  draining: false,
  roles: ['leader mesh'],
  reported: true,
  outOfSightSince: null,
  ageMs: 0,
  stale: false,
}
export const farPeer: PeerView = {
  ...peerView,
  id: '12D3KooWHill1',
  name: 'heron',
  site: 'hill',
  self: false,
  state: 'unreachable',
  connected: false,
  rttMs: 41.25,
  cpuLoad: null,
  memoryUsed: null,
  diskFreeBytes: null,
  diskBytes: null,
  diskUsedDaily: [],
  diskGrowthBytes: null,
  diskFullAt: null,
  vms: 0,
  reported: false,
  outOfSightSince: '2026-11-21T11:58:00.000Z',
  ageMs: 95_000,
  stale: true,
}
export const siteView: SiteView = {
  id: 'aaaaaaa1',
  name: 'harbour',
  self: true,
  peers: 2,
  peersAlive: 2,
  vms: 2,
  vmsRunning: 1,
  memoryMiB: 48_000,
  memoryCommittedMiB: 2_048,
  versions: [VERSION],
  reported: true,
  outOfSightSince: null,
  missingVoters: [],
  ageMs: 0,
  stale: false,
}
const linkView: LinkView = {
  a: 'harbour',
  b: 'hill',
  state: 'up',
  since: null,
  rttMs: 41.3,
  loss: 0.003,
  aToB: 40_000_000,
  bToA: 0,
  limit: 50_000_000,
  ageMs: 0,
  stale: false,
}
const problemView: ProblemView = {
  level: 'act',
  kind: 'cut-off-site',
  title: 'Site hill is cut off',
  text: 'Neither of its 2 hosts answers: most likely its line.',
  since: '2026-11-21T11:58:00.000Z',
  due: null,
  on: '',
  next: ['godwit', 'peer', 'list', '--filter', 'site=hill', '-o', 'wide'],
  does: 'see the addresses to try',
}
export const vmView: VmView = {
  id: 'aaaaaaa1-01JD0000000000000000000001',
  name: 'web',
  site: 'harbour',
  host: 'crane',
  hostId: peerView.id,
  epoch: '1.1',
  wanted: 'running',
  state: 'running',
  why: '',
  cpus: 2,
  memoryMiB: 2_048,
  labels: {},
  job: '',
  cpuSeconds: 12.5,
  memoryBytes: 1_073_741_824,
  createdAt: '2026-11-18T12:00:00.000Z',
  hostState: 'alive',
  ageMs: 0,
  stale: false,
}
export const stoppedVm: VmView = {
  ...vmView,
  id: 'aaaaaaa1-01JD0000000000000000000002',
  name: 'db',
  wanted: 'running',
  state: 'failed',
  why: 'QEMU ended: \u009b31mno\u202e room\u001b[0m',
  memoryMiB: 512,
  cpuSeconds: null,
  memoryBytes: null,
  ageMs: 61_000,
  stale: true,
}
const loadView: LoadView = {
  kind: 'vm',
  id: vmView.id,
  name: 'web',
  site: 'harbour',
  host: 'crane',
  state: 'running',
  cpus: 2,
  memoryMiB: 2_048,
  cpu: 40.5,
  memory: 50,
  steal: 0,
  diskReadBytesPerSecond: 0,
  diskWrittenBytesPerSecond: 2 * 1024 ** 2,
  receivedBytesPerSecond: null,
  sentBytesPerSecond: null,
  ageMs: 4_000,
  stale: false,
}
const historyView: HistoryView = {
  stepSeconds: 1_800,
  endsAt: '2026-11-21T12:00:00.000Z',
  vms: { [vmView.id]: { cpu: [null, 10, 90], memory: [null, 50, 50] } },
  hosts: { [peerView.id]: { cpu: [5, 10, 60], memory: [20, 20, 20] } },
  missing: ['heron'],
}
export const imageView: ImageView = {
  id: 'ab'.repeat(32),
  name: 'debian-12',
  bytes: 4 * 1024 ** 3,
  dataBytes: 900 * 1024 ** 2,
  chunks: 3_600,
  missing: 0,
  usedBy: ['web', 'db'],
  pinned: true,
  kept: ['vm web', 'pin'],
  heldBytes: 300 * 1024 ** 2,
  share: 1,
  site: 'harbour',
  published: [],
  ageMs: 0,
  stale: false,
}
export const jobView: JobView = {
  id: '01JD000000000000000000JOB1',
  kind: 'move',
  subject: 'web',
  peer: 'crane',
  state: 'running',
  phase: 'pulling',
  error: '',
  code: '',
  startedAt: '2026-11-21T12:00:00.000Z',
  endedAt: null,
  doneBytes: 0,
  totalBytes: 100 * 1024 ** 2,
  bytesPerSecond: 0,
  etaSeconds: null,
  sources: 1,
  logicalBytes: 256 * 1024 ** 2,
  dedupBytes: 32 * 1024 ** 2,
  compressedBytes: 30 * 1024 ** 2,
  wireBytes: 31 * 1024 ** 2,
  standstillMs: null,
  result: {},
  ageMs: 0,
}
export const eventView: EventView = {
  id: '1795262340000-7-HarbourA',
  at: '2026-11-21T11:59:00.000Z',
  peer: 'crane',
  peerId: peerView.id,
  site: 'harbour',
  level: 'warn',
  code: 'vm-failed',
  subject: { kind: 'vm', name: 'web', id: vmView.id },
  text: 'web failed: the guest \u001b[31mcrashed',
  cause: 'the guest \u001b[31mcrashed',
  params: { vm: vmView.id, name: 'web', why: 'the guest \u001b[31mcrashed' },
  copiedAt: null,
}
const journalCheck: JournalCheckView = {
  peer: 'crane',
  peerId: peerView.id,
  site: 'harbour',
  self: true,
  copiedAt: null,
  boot: 3,
  entries: 12,
  ok: true,
  why: '',
  badIndex: null,
  badAt: null,
  badText: '',
}
export const groupView: GroupView = {
  group: 'mesh',
  generation: 0,
  lag: 0,
  missing: [],
  ageMs: 0,
  stale: false,
  role: 'leader',
  term: 3,
  leader: 'crane',
  source: '',
  voters: ['crane'],
  learners: ['heron'],
  commit: 42,
  applied: 42,
  lastIndex: 42,
  snapshotIndex: 0,
  unwritable: '',
  damaged: '',
  level: 1,
  halted: '',
  rivals: '',
}
const operatorView = {
  id: '12D3KooWLaptop',
  name: 'anna-laptop',
  since: '2026-11-20T12:00:00.000Z',
  role: 'admin',
  admittedBy: 'quay',
  ageMs: 0,
  stale: false,
}
const tokenView: TokenView = {
  id: '01JD0000000000000000TOKEN1',
  role: 'peer',
  name: '',
  site: 'hill',
  expiresAt: '2026-11-21T15:00:00.000Z',
  state: 'open',
  usedBy: '',
  madeBy: 'quay',
  ageMs: 0,
  stale: false,
}
export const statusView: StatusView = {
  version: VERSION,
  mesh: '01JD00000000000000000MESH1',
  peer: 'crane',
  peerId: peerView.id,
  site: 'harbour',
  ready: true,
  removed: '',
  folder: { state: 'bound', why: '' },
  driver: 'tcg',
  uptimeMs: 61_000,
  groups: [groupView],
  ageMs: 0,
  stale: false,
  peers: 2,
  peersAlive: 1,
  vms: 2,
  vmsRunning: 1,
  jobsRunning: 1,
  cutOffFrom: ['hill'],
  clockAheadMs: -7_500_000,
  room: {
    usedBytes: 3 * 1024 ** 3,
    keptBytes: 1024 ** 3,
    reservedBytes: 0,
    quotaBytes: 80 * 1024 ** 3,
    diskFreeBytes: 40 * 1024 ** 3,
  },
  http: '127.0.0.1:4780',
  httpReaders: 'this-host',
  httpProblem: '',
  problems: [problemView],
}
export const spec = {
  version: 1,
  name: 'web',
  cpus: 2,
  cpuModel: 'qemu64',
  memoryMiB: 2_048,
  firmware: 'bios',
  disks: [{ image: 'debian-12', sizeMiB: 10_240 }],
  nics: [{ kind: 'user' }],
  autostart: true,
  dependsOn: [],
  labels: {},
  policy: 'autonomous',
  failover: 'manual',
}

export const health: [HealthView, HealthView] = [
  {
    group: 'mesh',
    peer: 'crane',
    peerId: peerView.id,
    member: `${peerView.id}#1`,
    kind: 'voter',
    role: 'leader',
    reachable: true,
    match: 42,
    lag: 0,
    lastContactMs: 0,
    rttMs: 0,
    level: 1,
    verdict: 'well',
    ageMs: 0,
    stale: false,
  },
  {
    group: 'mesh',
    peer: 'heron',
    peerId: farPeer.id,
    member: `${farPeer.id}#2`,
    kind: 'voter',
    role: 'follower',
    reachable: true,
    match: 30,
    lag: 12,
    lastContactMs: 3_100,
    rttMs: 41.3,
    level: null,
    verdict: 'behind',
    ageMs: 0,
    stale: false,
  },
]

type Reply = unknown
/** What the peer answers, by method; a function sees the params and may count its calls. */
export type Replies = Partial<
  Record<Method, Reply | ((params: never, call: number) => Outcome<unknown> | undefined)>
>

const REPLIES: Replies = {
  status: statusView,
  history: historyView,
  top: [
    {
      ...loadView,
      kind: 'host',
      id: peerView.id,
      name: 'crane',
      state: 'alive',
    },
    loadView,
  ],
  'peer.list': [peerView, farPeer],
  'peer.show': peerView,
  'site.list': [siteView],
  problems: [problemView],
  links: [linkView],
  'round-trips': [{ from: 'harbour', to: 'hill', ms: 41.3, loss: 0.002 }],
  'vm.list': [vmView, stoppedVm],
  'vm.show': { vm: vmView, spec },
  'vm.user-data': { userData: '#cloud-config\npassword: x' },
  'vm.delete.plan': { id: vmView.id, name: 'web' },
  'vm.create': { id: vmView.id, name: 'web', host: 'crane', epoch: '1.1' },
  'host.abilities': { latest: 3 },
  'vm.start': vmView,
  'vm.stop': { ...vmView, state: 'stopped', wanted: 'stopped' },
  'vm.restart': vmView,
  'vm.reset': vmView,
  'vm.pause': { ...vmView, state: 'paused', why: 'paused by an operator' },
  'vm.resume': vmView,
  'vm.delete': { id: vmView.id, name: 'web', waitsFor: '' },
  'vm.set': { id: vmView.id, name: 'web', state: 'running', atOnce: ['name'], atNextStart: [] },
  'vm.move-batch': { job: jobView.id },
  'site.evacuate': { site: 'harbour', vms: [], clears: [] },
  'site.return': { site: 'harbour', vms: [], clears: [] },
  'vm.move': { job: jobView.id },
  'vm.forecast': {
    host: 'heron',
    wireBytes: 31 * 1024 ** 2,
    bytesPerSecond: 2_500_000,
    seconds: 20.5,
    downtimeSeconds: 7.4,
  },
  'vm.logs': { lines: ['\u001b[2Jboot', 'tick 1'] },
  'vm.plan': [{ vm: 'db', operation: 'start', why: 'wanted running, is stopped' }],
  'image.list': [imageView],
  'image.show': imageView,
  'image.search': { image: imageView.id, bytes: imageView.bytes, dataBytes: imageView.dataBytes },
  'image.publish': { job: jobView.id },
  'image.unpublish': { id: 'ab'.repeat(32), name: 'debian-12' },
  'image.import': { job: jobView.id },
  'image.rename': { id: imageView.id, name: 'debian', before: 'debian-12' },
  'image.remove': { id: imageView.id, name: 'debian-12', versions: ['debian-12'], usedBy: ['web'], kept: [] },
  'image.export': { job: jobView.id },
  'image.verify': { job: jobView.id },
  'image.pin': {
    image: imageView.id,
    name: 'debian-12',
    peer: 'crane',
    pinned: true,
    chunks: 3_600,
    missing: 0,
  },
  'image.plan': {
    id: imageView.id,
    name: 'debian-12',
    site: 'harbour',
    bytes: imageView.bytes,
    chunks: 3_600,
    contentBytes: 900 * 1024 ** 2,
    storedBytes: 300 * 1024 ** 2,
    blockChunks: 3_600,
    guessedChunks: 1_200,
    atMostChunks: 0,
    wireBytes: 20 * 1024 ** 2,
    askedBytes: 1024 ** 2,
    nowhere: 0,
    manifestBytes: 0,
    links: [
      {
        site: 'harbour',
        near: false,
        peers: 2,
        chunks: 3_600,
        blockChunks: 3_600,
        wireBytes: 20 * 1024 ** 2,
        wireBytesMin: 20 * 1024 ** 2,
        wireBytesMax: 20 * 1024 ** 2,
      },
    ],
    silent: [],
    unable: [],
    ageMs: 0,
  },
  'image.kept': [
    {
      name: 'aaaaaaa1-01JD0000000000000000000001.1.1',
      vm: vmView.id,
      since: '2026-11-20T12:00:00.000Z',
      bytes: 1024 ** 3,
      images: [imageView.id],
      elsewhere: 'heron',
    },
  ],
  'image.prune': [
    {
      kind: 'chunks',
      id: '',
      name: '4 chunks',
      bytes: 1_048_576,
      drops: true,
      why: 'no image names them then',
    },
  ],
  events: [eventView],
  'events.news': { events: [], positions: 'p0-T-', whole: true },
  'audit.list': [
    { peer: 'heron', peerId: farPeer.id, site: 'hill', self: false, copiedAt: '2026-11-21T10:00:00.000Z' },
  ],
  'audit.verify': [journalCheck],
  'job.list': [jobView],
  'job.list-all': { jobs: [jobView], missing: [], omitted: 0 },
  'job.show': jobView,
  'job.cancel': { ...jobView, state: 'cancelled' },
  'raft.list': [groupView],
  'raft.health': health,
  'raft.cuts': [
    {
      failure: 'site harbour',
      sites: ['harbour'],
      lost: 2,
      voters: 3,
      stops: true,
      result: 'the mesh cannot change until it returns: 2 of 3 voters are there',
    },
  ],
  'raft.transfer': { group: 'mesh', from: 'crane', to: 'heron', term: 4 },
  'raft.snapshot.save': {
    group: 'mesh',
    generation: 0,
    index: 42,
    term: 3,
    voters: ['crane'],
    bytes: 2_048,
    path: '/tmp/x.snap',
  },
  'peer.drain': { ...peerView, draining: true },
  'peer.remove': { peer: 'heron', peerId: farPeer.id, orphans: ['web', 'db'], leaderless: [] },
  'token.create-operator': { token: 'gwop1.SECRET', id: tokenView.id, expiresAt: tokenView.expiresAt },
  'signer.list': [{ site: 'harbour', fingerprint: 'SHA256:abc', key: 'ssh-ed25519 AAAA', missingOn: [] }],
  'device.list': {
    silent: [],
    devices: [
      {
        name: 'printer',
        site: 'harbour',
        host: 'crane',
        address: 'usb:1-2',
        state: 'present',
        why: '',
        holder: null,
        releasing: false,
      },
    ],
  },
  'volume.list': {
    silent: [],
    volumes: [
      {
        name: 'data',
        site: 'harbour',
        project: 'default',
        state: 'attached',
        sizeBytes: 2 ** 30,
        usedBytes: 2 ** 20,
        holder: 'web',
        mount: '/srv',
        readOnly: false,
        slot: 2,
        host: 'crane',
        mountable: true,
        why: '',
      },
    ],
  },
  'project.list': [
    {
      name: 'default',
      quota: { cpus: 4, memoryMiB: null, diskMiB: null },
      fleets: [],
      networks: [],
      operators: [],
    },
  ],
  'operator.list': [operatorView],
  'operator.remove': operatorView,
  'token.create-viewer': {
    token: 'gwview1.SECRET',
    id: tokenView.id,
    name: 'prometheus',
    expiresAt: '',
  },
  'token.create': { token: 'gdw1-SECRET', id: tokenView.id, expiresAt: tokenView.expiresAt },
  'token.list': [tokenView],
  'token.revoke': { ...tokenView, state: 'revoked' },
}

type Asked = { readonly method: Method; readonly params: unknown }
export type FakePeer = Peer & {
  readonly asked: Asked[]
  /** Those who follow events, with what they asked for. */
  readonly followers: Map<(event: EventView, position: string) => void, unknown>
  isReady: boolean
  why?: string
  stopped: boolean
  readonly problems: string[]
  /** With it the status endpoint needs this token. */
  token?: string
}

/** A reply of undefined is never given. An operation without a reply gets a sample of its answer. */
export function fakePeer(replies: Replies = {}): FakePeer {
  const asked: Asked[] = []
  const peer: FakePeer = {
    asked,
    followers: new Map(),
    problems: [],
    isReady: true,
    stopped: false,
    ask(method, params, done) {
      // This peer cannot let the command's clock go on, so the command has to sleep. waits.test.ts has peers that announce changes.
      if (method === 'changes.wait' && !(method in replies))
        return void setImmediate(done, failed({ code: 'UNSUPPORTED', what: method }))
      asked.push({ method, params })
      const call = asked.filter((each) => each.method === method).length
      const known = { ...REPLIES, ...replies }
      const reply = method in known ? known[method] : sampleOf(OPERATIONS[method].answer, {})
      const outcome =
        typeof reply === 'function'
          ? (reply as (params: unknown, call: number) => Outcome<unknown> | undefined)(params, call)
          : ok(reply)
      if (outcome !== undefined) setImmediate(done, outcome)
    },
    ready: () => peer.isReady,
    names: () => {},
    access: (token) =>
      peer.token === undefined || peer.token === token
        ? 'allowed'
        : token === undefined
          ? 'missing'
          : 'invalid',
    operators: { isWanted: () => false, nameOf: () => undefined, login: () => {}, ask: () => {} },
    httpProblem: (text) => void peer.problems.push(text),
    unready: () => peer.why,
    loadFollow: async () => (query, follower) => {
      peer.followers.set(follower, query)
      return () => void peer.followers.delete(follower)
    },
    metrics: (done) => setImmediate(done, ok('# HELP godwit_up Up.\n# TYPE godwit_up gauge\ngodwit_up 1\n')),
    shutDownGuests: (_limits, done) => done([]),
    stop: (done) => {
      peer.stopped = true
      setImmediate(done)
    },
  }
  return peer
}

export const refusing = (failure: Failure) => (): Outcome<unknown> => failed(failure)

export type Served = {
  readonly peer: FakePeer
  readonly socket: string
  readonly dir: string
  readonly control: ControlServer
  readonly end: () => Promise<void>
}

export async function served(replies: Replies = {}): Promise<Served> {
  const dir = mkdtempSync(join(tmpdir(), 'godwit-cli-'))
  const socket = join(dir, 'control.sock')
  const peer = fakePeer(replies)
  const control = await serveControl({ socket, peer, name: 'crane', version: VERSION, log: silentLog })
  const end = async (): Promise<void> => {
    await control.close()
    rmSync(dir, { recursive: true, force: true })
  }
  return { peer, socket, dir, control, end }
}

export type FakeIo = Io & {
  stdout: string
  stderr: string
  /** Runs at each sleep; time goes on by as much as was asked for. */
  onSleep: (sleeps: number) => void | Promise<void>
  interrupt(): void
}

const NOON = Date.parse('2026-11-21T12:00:00.000Z')

/** No terminal, an empty environment, and a clock that goes on only while something sleeps. */
export function fakeIo(over: Partial<Io> & { stdin?: string } = {}): FakeIo {
  const handlers = new Set<() => void>()
  let passedMs = 0
  let sleeps = 0
  const io: FakeIo = {
    stdout: '',
    stderr: '',
    onSleep: () => {},
    interrupt: () => {
      for (const run of handlers) run()
    },
    out: (text) => void (io.stdout += text),
    err: (text) => void (io.stderr += text),
    readAll: () => Promise.resolve(Buffer.from(over.stdin ?? '')),
    readLine: () => Promise.resolve(over.stdin ?? ''),
    stdinTty: false,
    stdoutTty: false,
    stderrTty: false,
    columns: 80,
    env: { HOME: '/nonexistent' },
    cwd: tmpdir(),
    nowMs: () => NOON + passedMs,
    sleep: async (ms) => {
      passedMs += ms
      await io.onSleep(++sleeps)
      // Answers arrive meanwhile.
      await new Promise(setImmediate)
    },
    onInterrupt: (run) => {
      handlers.add(run)
      return () => void handlers.delete(run)
    },
    stopped: () => new Promise(() => {}),
    ...over,
  }
  return io
}

/** One command against a peer; its exit status and what it wrote. */
export async function type(
  served: Served,
  argv: readonly string[],
  io: FakeIo = fakeIo(),
): Promise<FakeIo & { exit: number }> {
  const exit = await runCli([...argv, '--socket', served.socket], io)
  return Object.assign(io, { exit })
}
