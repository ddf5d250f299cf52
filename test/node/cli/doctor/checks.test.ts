/** Each finding of `godwit doctor`, from made-up facts. */
import test from 'ava'
import { CHECKS, type Facts, findingsOf } from '../../../../node/cli/doctor/checks.ts'
import type { State } from '../../../../node/cli/doctor/finding.ts'
import type { Encryption } from '../../../../node/cli/doctor/encryption.ts'
import { whyTooOld } from '../../../../node/drivers/qemu/probe.ts'
import { metricValues } from '../../../../node/features/monitoring/metric-values.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import { must } from '../../../../protocols/outcome.ts'
import { formed } from '../../features/monitoring/shops.ts'
import { statusView } from '../support.ts'

const GIB = 1024 ** 3
const fresh: Facts = {
  dataDir: '/var/lib/godwit',
  peer: 'new',
  places: [{ name: 'the data folder', is: 'plain' }],
  missingTools: [],
  missingForCopies: [],
  qemu: 'QEMU 9.2.0',
  uefi: true,
  hasGuestfish: true,
  accelerator: { name: 'kvm', why: '' },
  whyRoot: [],
  nat: {},
  bridges: { wanted: [], found: [], denied: [] },
  ports: [{ key: 'listen', port: 4710, isTaken: false }],
  isClockSynchronised: true,
  disk: { totalBytes: 100 * GIB, freeBytes: 50 * GIB, isMemory: false },
  names: [{ name: 'quay', of: '', isResolved: true }],
}
const status = { ...statusView, clockAheadMs: 0 }
const running = { status, dialBacks: [] }
const dialBack = (peer: string, reached: boolean | null) => ({
  peer,
  site: 'hill',
  reached,
  addresses: ['/ip4/192.0.2.7/tcp/4710'],
})

test('a good host without a peer has no warning, and every check says something', (t) => {
  const findings = findingsOf(fresh)
  t.deepEqual(
    [...new Set(findings.map(({ check }) => check))],
    CHECKS.map(({ name }) => name),
  )
  t.deepEqual(
    findings.filter(({ state }) => state === 'warning' || state === 'problem'),
    [],
  )
})

const CANNOT = 'another user cannot run /usr/bin/qemu-system-x86_64: '
const withRoot = (why: string): Partial<Facts> => ({
  peer: { ...running, status: { ...status, rootGuests: ['web', 'db'].map((name) => ({ name, why })) } },
})

const media = { name: 'media', path: '/srv', isMissing: false }
const networks = { isUsed: true, lacks: [], overlaps: [], firewalls: [] }

const absence = { folder: '/var/lib/godwit', mountPoint: '/var/lib/godwit', locked: ['godwit'] }
const withSwap = (swap: Encryption): Partial<Facts> => ({
  places: [
    { name: 'the data folder', is: 'encrypted' },
    { name: 'swap', ...swap },
  ],
})

const rows: [check: string, state: State, found: RegExp, facts: Partial<Facts>, next?: RegExp][] = [
  [
    'peer',
    'problem',
    /is locked or not mounted.*godwit$/,
    { peer: 'stopped', mayBeJoining: true, absence },
    /passphrase/,
  ],
  ['disk', 'skipped', /is locked or not mounted/, { peer: 'stopped', absence }],
  ['encryption', 'ok', /^not encrypted: the data folder$/, {}],
  ['encryption', 'warning', /^not encrypted: the data/, { isLimited: true }, /encryption.md/],
  ['encryption', 'ok', /^encrypted: the data folder, swap$/, withSwap({ is: 'encrypted' })],
  ['encryption', 'warning', /^not encrypted: swap$/, withSwap({ is: 'plain' }), /encryption.md/],
  [
    'encryption',
    'skipped',
    /^cannot tell whether swap is encrypted: hidden$/,
    withSwap({ is: 'unknown', why: 'hidden' }),
  ],
  ['peer', 'problem', /does not run/, { peer: 'stopped' }, /systemctl start godwit/],
  ['peer', 'problem', /waits to be admitted/, { peer: 'stopped', mayBeJoining: true }, /^journalctl/],
  ['peer', 'warning', /not ready/, { peer: { ...running, status: { ...status, ready: false } } }],
  ['peer', 'problem', /was removed/, { peer: { ...running, status: { ...status, removed: 'by quay' } } }],
  [
    'qemu',
    'problem',
    /qemu-img/,
    { missingTools: [{ tool: 'qemu-img', package: 'qemu-utils' }] },
    /qemu-utils$/,
  ],
  [
    'qemu',
    'problem',
    /6.2.0 .* need QEMU 7.2/,
    { tooOld: whyTooOld('QEMU 6.2.0 (Debian 1:6.2+dfsg-2ubuntu6)') },
    /Ubuntu 24.04/,
  ],
  [
    'loopback',
    'warning',
    /no new guest behind NAT/,
    { nat: { whyNoRule: 'no nft', whyNoPasst: 'no passt' } },
    /passt/,
  ],
  ['folders', 'problem', /no folder \/srv/, { folders: [{ ...media, isMissing: true }] }],
  ['qemu', 'warning', /UEFI/, { uefi: false }, /ovmf/],
  ['kvm', 'warning', /without KVM/, { accelerator: { name: 'tcg', why: '/dev/kvm: ENOENT' } }, /VT-x/],
  ['kvm', 'warning', /EACCES/, { accelerator: { name: 'tcg', why: '/dev/kvm: EACCES' } }, /usermod/],
  ['kvm', 'skipped', /driver: none/, { accelerator: { name: 'none', why: '' } }],
  ['networks', 'ok', /installed/, { networks }],
  ['networks', 'problem', /nftables/, { networks: { ...networks, lacks: ['nftables'] } }, /install nftables/],
  ['networks', 'warning', /root/, { networks: { ...networks, isUsed: false, lacks: ['root'] } }],
  [
    'networks',
    'problem',
    /shop: broken/,
    { networks: { ...networks, fault: { network: 'shop', why: 'broken' } } },
  ],
  ['networks', 'skipped', /only root/, { networks: { ...networks, firewalls: undefined } }],
  ['isolation', 'skipped', /needs root/, { whyRoot: undefined }],
  [
    'isolation',
    'warning',
    /would run as root/,
    { whyRoot: [`${CANNOT}unshare failed: Operation not permitted`] },
    /CAP_SYS_ADMIN/,
  ],
  [
    'isolation',
    'warning',
    /setresuid/,
    { whyRoot: [`${CANNOT}setpriv: setresuid failed: Invalid argument`] },
    /user ids/,
  ],
  ['isolation', 'warning', /denied/, { whyRoot: [`${CANNOT}exec: qemu: Permission denied`] }, /chmod/],
  [
    'isolation',
    'warning',
    /EPERM/,
    { whyRoot: ['its files cannot be given to another user: EPERM'] },
    /ext4/,
  ],
  [
    'isolation',
    'warning',
    /root for web and db: .*Perl/,
    withRoot('a guest on a bridge needs Perl'),
    /^apt-get install perl-base; then godwit vm restart web db$/,
  ],
  [
    'isolation',
    'warning',
    /earlier/,
    withRoot('an earlier version of godwit has started it'),
    /^godwit vm restart/,
  ],
  [
    'disk',
    'problem',
    /^1 MiB of 40 MiB/,
    { disk: { totalBytes: 40 * 2 ** 20, freeBytes: 2 ** 20, isMemory: false } },
  ],
  ['bridges', 'problem', /no bridge lan/, { bridges: { wanted: ['lan'], found: ['br0'], denied: ['br0'] } }],
  ['bridges', 'ok', /may join br0/, { bridges: { wanted: [], found: ['br0'], denied: [] } }],
  ['ports', 'problem', /port 4710/, { ports: [{ key: 'listen', port: 4710, isTaken: true }] }, /ss -ltnp/],
  ['outside', 'skipped', /no other peer/, { peer: { ...running, dialBacks: [dialBack('mast', null)] } }],
  ['outside', 'ok', /hill\/mast can/, { peer: { ...running, dialBacks: [dialBack('mast', true)] } }],
  [
    'outside',
    'warning',
    /^hill\/mast cannot connect to .*192\.0\.2\.7/,
    { peer: { ...running, dialBacks: [dialBack('mast', false), dialBack('fen', true)] } },
    /firewall/,
  ],
  [
    'clock',
    'problem',
    /2 h behind/,
    { peer: { ...running, status: { ...status, clockAheadMs: -7_200_000 } } },
  ],
  ['clock', 'warning', /not synchronised/, { isClockSynchronised: false }, /timedatectl/],
  ['clock', 'skipped', /does not say/, { isClockSynchronised: undefined }],
  [
    'disk',
    'warning',
    /10 GiB of 100/,
    { disk: { totalBytes: 100 * GIB, freeBytes: 10 * GIB, isMemory: false } },
  ],
  [
    'disk',
    'problem',
    /run out of inodes/,
    { disk: { totalBytes: 100 * GIB, freeBytes: 90 * GIB, isMemory: false, lacksInodes: true } },
  ],
  ['disk', 'problem', /in memory/, { disk: { totalBytes: 100 * GIB, freeBytes: 90 * GIB, isMemory: true } }],
  [
    'names',
    'warning',
    /its own name/,
    { names: [{ name: 'quay', of: '', isResolved: false }] },
    /etc\/hosts/,
  ],
  [
    'names',
    'problem',
    /address of mast/,
    { names: [{ name: 'mast.example', of: 'mast', isResolved: false }] },
  ],
]
for (const [check, state, found, facts, next = /./] of rows)
  test(`${check}: ${found.source}`, (t) => {
    const said = findingsOf({ ...fresh, ...facts }).filter(
      (each) => each.check === check && found.test(each.found),
    )
    t.deepEqual(
      said.map((each) => each.state),
      [state],
    )
    if (state === 'warning' || state === 'problem') t.regex(said[0]?.next ?? '', next)
  })

const loopsOf = (shown: StatusView) =>
  findingsOf({ ...fresh, peer: { ...running, status: shown } }).filter(({ check }) => check === 'loops')

test('an older peer reports no loops', (t) => {
  t.like(loopsOf(status), [{ state: 'skipped' }])
})

test('a loop that fails is a warning while its site is cut off, and a problem if it meets a bug', (t) => {
  const { ask, cluster, host, node, pass } = formed()
  const { context } = node
  const findings = () => loopsOf(must(ask('status')) as StatusView)
  const failing = (): string[] =>
    metricValues(context).godwit_loop_failing.flatMap(({ loop, value }) => (value === 1 ? loop : []))
  must(ask('project.create', { name: 'retail' }))
  pass(10_000)
  t.like(findings(), [{ found: 'no background loop has failed' }])

  cluster.network.cutSite('shop')
  pass(30_000)
  context.agreement.proposeSite({ kind: 'projects-copy', projects: [] }, () => {})
  pass(60_000)
  t.like(findings(), [{ state: 'warning' }])
  t.regex(findings()[0]?.next ?? '', /unreachable/)
  t.deepEqual(failing(), ['project-copying'])

  cluster.network.heal('shop')
  pass(120_000)
  t.like(findings(), [{ state: 'ok' }])
  t.regex(findings()[0]?.found ?? '', /^project-copying failed at /)
  t.deepEqual(failing(), [])

  host.failsOnBug = false
  context.loops.add([
    { name: 'broken', on: 'every-peer', due: () => true, delayMs: 0, run: () => void JSON.parse('{') },
  ])
  pass(1_000)
  t.like(findings().at(-1), { state: 'problem' })
})
