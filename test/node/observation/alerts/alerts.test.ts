import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { command } from '../../../../node/observation/alerts/command.ts'
import { type Condition, conditionsOf, type Facts } from '../../../../node/observation/alerts/conditions.ts'
import { newSchedule, step } from '../../../../node/observation/alerts/schedule.ts'
import type { AlertMessage, AlertTarget } from '../../../../node/observation/alerts/target.ts'
import { webhook } from '../../../../node/observation/alerts/webhook.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'

const MINUTE = 60_000
const NOW = Date.parse('2026-11-21T12:00:00Z')
const limits = { diskFullDays: 3, vmStarts: 3, lostMinutes: 5, clockMinutes: 2 }
const peer = { name: 'quay', site: 'harbour', state: 'alive', draining: false, diskFullAt: null } as const
const far = { ...peer, name: 'mast', site: 'hill', state: 'lost' } as const
const facts: Facts = { nowMs: NOW, site: 'harbour', peers: [peer], starts: [], vms: [] }

const rules: [what: string, given: Partial<Facts>, found: string[]][] = [
  ['nothing', {}, []],
  [
    'a disk that is full in two days',
    { peers: [{ ...peer, diskFullAt: '2026-11-23T12:00:00Z' }] },
    ['disk-full harbour/quay'],
  ],
  ['a disk that is full in four days', { peers: [{ ...peer, diskFullAt: '2026-11-25T12:00:00Z' }] }, []],
  [
    'a lost peer',
    { peers: [peer, { ...peer, name: 'mole', state: 'unreachable' }] },
    ['peer-lost harbour/mole'],
  ],
  ['a peer in maintenance', { peers: [{ ...peer, state: 'lost', draining: true }] }, []],
  ['a lost site', { peers: [peer, far] }, ['site-lost hill']],
  ['a peer of another site', { peers: [far, { ...far, name: 'hut', state: 'alive' }] }, []],
  ['a VM that starts again and again', { starts: [{ name: 'web', count: 3 }] }, ['vm-restarts harbour/web']],
  ['a clock', { peers: [{ ...peer, clockAheadMs: -3 * MINUTE }] }, ['clock-off harbour/quay']],
]
for (const [what, given, found] of rules)
  test(`alerts of ${what}`, (t) => {
    const all = conditionsOf({ ...facts, ...given }, limits)
    t.deepEqual(
      all.map(({ rule, subject }) => `${rule} ${subject}`),
      found,
    )
    const off = { diskFullDays: 0, vmStarts: 0, lostMinutes: 0, clockMinutes: 0 }
    t.deepEqual(conditionsOf({ ...facts, ...given }, off), [])
  })

const lost: Condition = { rule: 'peer-lost', subject: 'harbour/mole', text: 'mole', holdMs: 5 * MINUTE }

/** What a peer sends, as `minute state`, while the condition holds in some minutes. */
function sent(
  minutes: number,
  holds: (minute: number) => boolean,
  reports: (minute: number) => boolean,
): string[] {
  const schedule = newSchedule()
  return Array.from({ length: minutes * 6 }, (_, at) => at / 6).flatMap((minute) =>
    step(schedule, minute * MINUTE, holds(minute) ? [lost] : [], () =>
      reports(minute) ? 'reporter' : 'standby',
    ).map(({ state }) => `${Math.floor(minute)} ${state}`),
  )
}

test('an alert is sent once, and once when it is over', (t) => {
  t.deepEqual(
    sent(
      60,
      (minute) => minute >= 10 && minute < 30,
      () => true,
    ),
    ['15 firing', '34 resolved'],
  )
  t.deepEqual(
    sent(
      60,
      (minute) => minute >= 10 && minute < 12,
      () => true,
    ),
    [],
  )
})

test('a peer that takes over repeats nothing, and misses nothing', (t) => {
  const holds = (minute: number): boolean => minute >= 10 && minute < 50
  t.deepEqual(
    sent(60, holds, () => false),
    [],
  )
  t.deepEqual(
    sent(60, holds, (minute) => minute >= 30),
    ['54 resolved'],
  )
  t.deepEqual(
    sent(60, holds, (minute) => minute >= 15.5),
    ['15 firing', '54 resolved'],
  )
})

test('a storm is a few messages', (t) => {
  const schedule = newSchedule()
  const messages: number[] = []
  for (let at = 0; at < 60; at += 1 / 6) {
    const notices = step(
      schedule,
      at * MINUTE,
      [{ ...lost, subject: String(at), holdMs: 0 }],
      () => 'reporter',
    )
    if (notices.length > 0) messages.push(at)
  }
  t.is(messages.length, 12)
})

const message: AlertMessage = {
  text: 'VM harbour/$(touch x); `id` "1" \u001b[31m',
  site: 'harbour',
  peer: 'quay',
  at: '2026-11-21T12:00:00.000Z',
  alerts: [],
}
const send = (target: AlertTarget): Promise<Outcome<void>> =>
  new Promise((resolve) => target.send(message, resolve))

test('a program gets the text as it is, and no shell reads it', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'alert-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const out = join(folder, 'out')
  const script = join(folder, 'take.sh')
  writeFileSync(script, 'printf "%s\\n" "$GODWIT_ALERT_TEXT" > "$1"\ncat >> "$1"\n')
  t.true((await send(command(['sh', script, out]))).ok)
  const [text, json = ''] = readFileSync(out, 'utf8').split('\n')
  t.true(text?.startsWith('VM harbour/$(touch x); `id` "1"'))
  t.deepEqual(JSON.parse(json), message)
  t.like(await send(command(['sh', '-c', 'exit 3'])), { failure: { why: 'it ended with status 3' } })
  t.like(await send(command([join(folder, 'none')])), {
    failure: { why: `the program ${folder}/none does not exist` },
  })
})

test('a webhook gets JSON, and no failure shows its URL', async (t) => {
  const bodies: unknown[] = []
  const server = createServer((request, response) => {
    let body = ''
    request.on('data', (part) => (body += String(part)))
    request.on('end', () => {
      bodies.push(JSON.parse(body), request.headers.authorization)
      response.statusCode = request.url === '/secret' ? 200 : 302
      response.end()
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as { port: number }
  t.true((await send(webhook(`http://me:pass@127.0.0.1:${port}/secret`))).ok)
  t.deepEqual(bodies, [message, `Basic ${Buffer.from('me:pass').toString('base64')}`])
  const refused = await send(webhook(`http://127.0.0.1:${port}/hidden`))
  t.like(refused, { failure: { why: 'it answered with status 302' } })
  server.closeAllConnections()
  await new Promise((resolve) => server.close(resolve))
  const gone = await send(webhook(`http://127.0.0.1:${port}/hidden`))
  t.false(gone.ok)
  t.notRegex(JSON.stringify([refused, gone]), /hidden|127\.0/)
})
