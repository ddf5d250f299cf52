/** What requests reach: nothing of a viewer enters a guest, a site can keep others out, and no text for people has the command of a check. */
import test from 'ava'
import { refusesOperator } from '../../../node/toolkit/closed-guests.ts'
import { BUNDLED } from '../../../node/features/monitoring/bundle.ts'
import { type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import { mayAsk, operationOf } from '../../../node/rpc/roles.ts'
import { withoutCheck } from '../../../node/drivers/guest-access/checks.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { Mesh } from '../mesh.ts'
import { EARLIER, sampleOf } from './samples.ts'
import { codeOf, refusalOf } from '../../refusals.ts'

const mesh = new Mesh()
const web = mesh.running('web', 'aa-1')
mesh.run(15_000)

/** Calls of ports that lead to a guest, a secret, a file that a request names, or a server outside of the mesh. */
const reached: string[] = []
for (const { terms } of mesh.cluster.hosts) {
  const { gateway, guestAccess, images, snapshots, userData } = mesh.context(terms.name).ports
  const watched: [string, object, string[]][] = [
    ['guests', guestAccess.guests, ['console', 'screen', 'run', 'connect', 'log']],
    ['guestAccess', guestAccess, ['admit', 'connect']],
    ['userData', userData, ['get']],
    ['snapshots', snapshots, ['save']],
    ['images', images, Object.keys(images)],
    ['gateway', gateway, Object.keys(gateway)],
  ]
  for (const [name, port, calls] of watched)
    for (const call of calls) {
      const real = (port as Record<string, unknown>)[call] as (...args: unknown[]) => unknown
      const noting = (...args: unknown[]): unknown => {
        reached.push(`${name}.${call}`)
        return real.apply(port, args)
      }
      Object.assign(port, { [call]: noting })
    }
}

const CHECKS = ['true', 'tcp:22']
const MOVE = { name: 'aa/web', to: 'bb-1', mode: 'auto' }

test.serial(
  'whatever its options, no operation of a viewer reaches a guest, a secret, a file or a server',
  (t) => {
    const open = (Object.keys(OPERATIONS) as Method[]).filter((method) => mayAsk('viewer', method))
    const given = {
      ...MOVE,
      after: undefined,
      bridges: undefined,
      earlier: EARLIER,
      group: 'site',
      spec: { name: 'new', disks: [{ image: 'base' }] },
      positions: undefined,
      until: undefined,
      policy: { mode: 'auto' },
    }
    for (const method of open)
      for (const at of ['aa-1', 'bb-2'])
        for (const name of ['aa/web', 'aa/base', 'aa-1'])
          for (const checks of [CHECKS, undefined]) {
            const { params } = OPERATIONS[method]
            const sample = sampleOf(params, { ...given, window: undefined, name, checks })
            if (name !== 'aa/web' && !('name' in sample)) continue
            t.is(OPERATIONS[method].reaches, undefined)
            mesh.answer(at, method, params.parse(sample) as object)
            t.deepEqual(reached.splice(0), [], `${method} at ${at}`)
          }
  },
)

test.serial('a viewer keeps forecasts; with checks they are another operation, for operators', (t) => {
  t.true(mayAsk('viewer', 'vm.forecast'))
  t.is(operationOf('vm.forecast', MOVE), 'vm.forecast')
  t.is(codeOf(mesh.answer('bb-2', 'vm.forecast', MOVE)), 'ok')

  const terms = { ...MOVE, checks: ['true'] }
  t.is(operationOf('vm.forecast', terms), 'vm.rehearse')
  t.false(mayAsk('viewer', 'vm.rehearse'))
  t.is(codeOf(mesh.answer('bb-2', 'vm.rehearse', terms)), 'ok')
  t.deepEqual(reached.splice(0), ['guests.run'])
})

test('a bundle has only what a viewer may ask', (t) => {
  for (const method of Object.keys(BUNDLED)) t.true(mayAsk('viewer', method as Method), method)
})

const WAYS_IN: readonly (readonly [Method, object])[] = [
  ['vm.exec', { command: ['id'] }],
  ['vm.files', { action: 'ls', path: '/' }],
  ['vm.cp', { path: '/' }],
  ['vm.console', {}],
  ['vm.screen', {}],
  ['vm.forward', { port: 22 }],
  ['vm.logs', {}],
  ['vm.seal', { envelope: '1:aa:default:a', secrets: [], dryRun: true }],
  ['vm.set-user-data', { userData: '' }],
  ['vm.rehearse', { to: 'auto', checks: ['true'] }],
  ['vm.forecast', { to: 'bb' }],
  ['peer.bundle', { name: 'aa-1', profileMs: 0 }],
]

/** The VM is no container, and its spec has no user data. */
const REFUSED_LATER: Partial<Record<Method, 'NOT_FOUND' | 'USAGE'>> = {
  'vm.cp': 'USAGE',
  'vm.set-user-data': 'NOT_FOUND',
}

function whileClosed(host: string, run: () => void): void {
  const { config } = mesh.context(host)
  Object.assign(config, { guestAccess: 'site' })
  run()
  Object.assign(config, { guestAccess: 'mesh' })
}

const typed = (at: string, method: Method, params: object): Outcome<unknown> =>
  mesh.typed(at, method, { name: 'aa/web', ...params })

test.serial('a host that is closed to other sites lets its own site in, and no other', (t) => {
  const moves = [{ to: 'bb-1' }, { to: 'aa-2', checks: ['true'] }].map((each) => ['vm.move', each] as const)
  const entering = (Object.keys(OPERATIONS) as Method[]).filter(
    (method) => OPERATIONS[method].reaches !== undefined && OPERATIONS[method].askers !== undefined,
  )
  for (const method of entering)
    t.true(
      WAYS_IN.some(([tried]) => tried === method),
      method,
    )
  mesh.host('aa-1').userData.set(web, '#cloud-config\n')
  typed('aa-1', 'vm.snapshot', {})
  mesh.until('web has a point', () => mesh.context('aa-1').points.holdings.of(web).length > 0)
  reached.splice(0)
  whileClosed('aa-1', () => {
    for (const [method, params] of [...WAYS_IN, ...moves])
      t.is(codeOf(typed('bb-2', method, params)), 'GUESTS_CLOSED', method)
    t.deepEqual(reached, [])
    for (const [method, params] of WAYS_IN)
      for (const at of ['aa-1', 'aa-2'])
        t.is(codeOf(typed(at, method, params)), REFUSED_LATER[method] ?? 'ok', `${method} at ${at}`)
    t.is(codeOf(typed('bb-2', 'vm.show', {})), 'ok')
    t.is(codeOf(typed('bb-2', 'vm.forecast', { to: 'aa-2' })), 'ok')
  })
})

test.serial('a closed host sends replicas to no further site at the request of another', (t) => {
  whileClosed('aa-1', () =>
    whileClosed('aa-2', () => {
      for (const [method, changes] of [
        ['vm.protect', { replicas: ['bb'] }],
        ['vm.set', { protect: { replicas: ['bb-1'] } }],
      ] as const) {
        t.is(codeOf(typed('bb-2', method, { changes, dryRun: true })), 'GUESTS_CLOSED', method)
        t.is(codeOf(typed('aa-2', method, { changes, dryRun: true })), 'ok', method)
      }
      t.is(codeOf(typed('bb-2', 'vm.protect', { changes: { replicas: ['aa-2'] }, dryRun: true })), 'ok')
    }),
  )
})

test.serial('a closed host takes no new rule for backups from another site', (t) => {
  const own = { to: '/nas', via: 'aa/aa-2', every: '1d' }
  const setting = (...backups: object[]) => ({ changes: { protect: { backups } }, dryRun: true })
  t.is(codeOf(typed('aa-1', 'vm.protect', { addBackup: own })), 'ok')
  whileClosed('aa-1', () =>
    whileClosed('aa-2', () => {
      for (const rule of [
        { ...own, via: 'bb/bb-1' },
        { ...own, to: '/shared' },
        { ...own, drill: '1d', check: 'cat /etc/shadow' },
      ])
        for (const [method, params] of [
          ['vm.protect', { addBackup: rule, dryRun: true }],
          ['vm.protect', { changes: { backups: [rule] }, dryRun: true }],
          ['vm.set', setting(rule)],
        ] as const) {
          t.is(codeOf(typed('bb-2', method, params)), 'GUESTS_CLOSED', method)
          t.is(codeOf(typed('aa-2', method, params)), 'ok', method)
        }
      t.is(codeOf(typed('bb-2', 'vm.set', setting({ ...own, every: '6h' }))), 'ok')
    }),
  )
  t.is(codeOf(typed('aa-1', 'vm.protect', { removeBackup: '/nas' })), 'ok')
})

test.serial('another site does not get in through an open peer of the site, nor with a laptop', (t) => {
  const [aa2 = '', bb1 = ''] = ['aa-2', 'bb-1'].map((name) => mesh.host(name).terms.id)
  whileClosed('aa-1', () => {
    const answers: Outcome<unknown>[] = []
    mesh
      .context('bb-1')
      .rpc.call(aa2, 'vm.console', { name: web, by: '', take: false, watch: false }, (each) =>
        answers.push(each),
      )
    mesh.until('it is answered', () => answers.length > 0)
    t.deepEqual(
      answers.map((each) => (each.ok ? '' : describeFailure(each.failure))),
      [
        'vm console is refused: aa/aa-1 keeps other sites out of its guests (guestAccess: site in its configuration)',
      ],
    )
    const context = mesh.context('aa-1')
    const laptop = (issuer: string) => ({ id: issuer, name: 'anna', sinceMs: 0, issuer })
    const state = { ...context.agreement.mesh.state, operators: { ours: laptop(aa2), theirs: laptop(bb1) } }
    const refuses = refusesOperator({ ...context, agreement: { mesh: { state } } } as never)
    t.is(refuses('ours', 'vm.exec', {}), undefined)
    t.is(refuses('theirs', 'vm.exec', {})?.code, 'GUESTS_CLOSED')
    t.is(refuses('theirs', 'vm.list', {}), undefined)
  })
})

test.serial('a move with checks to a closed host of another site is refused before it begins', (t) => {
  whileClosed('bb-1', () => {
    const refused = typed('aa-1', 'vm.move', { to: 'bb-1', checks: ['true'] })
    t.regex(refusalOf(refused), /keeps other sites out of its guests/)
  })
})

test.serial('the command of a check is in no refusal, job or event', (t) => {
  const check = 'mysql -phunter2'
  for (const host of ['aa-1', 'bb-1']) mesh.host(host).failing.add(check)
  const refused = typed('bb-2', 'vm.move', { to: 'bb-1', checks: [check] })
  mesh.host('aa-1').failing.clear()
  const { job } = mesh.value<{ job: string }>('bb-2', 'vm.move', {
    ...MOVE,
    checks: [check],
    ifCheckFails: 'stay',
  })
  mesh.until('its check fails', () => mesh.job('aa-1', job)?.code === 'CHECK_FAILED', 120_000)
  const events = ['aa-1', 'bb-1'].map((at) =>
    mesh.value(at, 'events', { level: 'debug', limit: 1_000, whole: false }),
  )
  const read = JSON.stringify([refused, mesh.job('aa-1', job), events])
  t.regex(read, /the check command 1 fails on aa-1.*failed the check command 1.*run a command in web/)
  t.notRegex(read, /hunter2/)
})

test('the line that a failed command has printed loses the words of the command', (t) => {
  for (const [check, why, shown] of [
    ['mysql -phunter2', "exit status 1, no user 'hunter2'", "exit status 1, no user '***'"],
    ['p@s$ 1 status', 'exit status 1, sh: p@s$: not found', 'exit status 1, sh: ***@***$: not found'],
    ['systemctl is-active db', 'exit status 3, inactive', 'exit status 3, inactive'],
    ['tcp:22', '192.0.2.1:22: connection refused', '192.0.2.1:22: connection refused'],
  ] as const)
    t.is(withoutCheck(why, check), shown)
})
