import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as wait } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { type Lab, openLab } from './lab.ts'
import { findMeans } from './link.ts'
import { plan } from './topology.ts'

const means = findMeans()
if (means.kind === 'loopback') console.warn(`lab: tests of real links skipped: ${means.why}`)
/** Tests that measure run one after another. */
const withLink = means.kind === 'loopback' ? test.serial.skip : test.serial
const withNamespaces = means.kind === 'loopback' ? test.skip : test

const TWO_SITES = [
  { name: 'harbour', peers: ['quay', 'mole'] },
  { name: 'hill', peers: ['mast'] },
]
const RTT_MS = 40
const RATE_MBIT = 50

withLink('two sites: delay, rate, cuts and multicast work, and `close` leaves nothing behind', async (t) => {
  const lab = await open(t, { sites: TWO_SITES, rateMbit: RATE_MBIT, rttMs: RTT_MS })
  const quay = start(lab, 'harbour', 'quay')
  const mole = start(lab, 'harbour', 'mole')
  const mast = start(lab, 'hill', 'mast')
  await Promise.all([mole('serve'), mast('serve'), quay('serve')])
  const there = lab.address('hill', 'mast')

  await quay(`connect ${lab.address('harbour', 'mole')}`)
  const lanMs = await least(5, () => quay('echo'))
  t.true(lanMs < 5, `an echo in the LAN took ${lanMs} ms`)

  const handshakeMs = await least(RTT_MS + 10, () => quay(`connect ${there}`))
  const echoMs = await least(RTT_MS + 10, () => quay('echo'))
  for (const ms of [handshakeMs, echoMs]) t.true(Math.abs(ms - RTT_MS) <= 10, `a round trip took ${ms} ms`)

  const mbit = Number(await quay(`send ${there} 6`))
  t.true(mbit > 0.7 * RATE_MBIT && mbit < 1.1 * RATE_MBIT, `${mbit} Mbit/s`)
  const { harbour, hill } = await lab.stats()
  t.deepEqual(harbour?.out, hill?.in)
  t.true((harbour?.out.bytes ?? 0) > 6 * 1024 ** 2)
  t.true((harbour?.in.bytes ?? Infinity) < 1024 ** 2)
  t.log(
    `${lab.link}, ${lab.congestionControl}: handshake ${handshakeMs} ms, echo ${echoMs} ms, ${mbit} Mbit/s; LAN ${lanMs} ms`,
  )

  await lab.down()
  const [late] = await Promise.all([quay('echo'), wait(400).then(() => lab.up())])
  t.true(Number(late) > 400, `an echo crossed a cut in ${String(late)} ms`)
  t.true(((await lab.stats())['harbour']?.out.dropped ?? 0) > 0)

  await lab.set({ rttMs: 4, rateMbit: 200, lossPercent: 5 })
  const before = (await lab.stats())['harbour']?.out
  await quay(`send ${there} 1`)
  const after = (await lab.stats())['harbour']?.out
  const tried = Number(after?.packets) - Number(before?.packets)
  const lost = Number(after?.dropped) - Number(before?.dropped)
  t.true(lost > 0.01 * tried && lost < 0.12 * tried, `${lost} of ${tried} packets lost`)

  await lab.set({ lossPercent: 0 })
  const shortMs = await least(15, () => quay('echo'))
  t.true(shortMs < 15, `an echo took ${shortMs} ms`)

  const stranger = mast('hear')
  await quay('shout hello')
  t.is(await mole('hear'), 'hello')
  t.is(await Promise.race([stranger, wait(50, 'nothing')]), 'nothing', 'multicast stays in its site')

  await lab.close()
  await t.notThrowsAsync(gone(process.pid))
})

withLink('three sites in a star: each path crosses two links, and one site can be cut off', async (t) => {
  const sites = ['a', 'b', 'c'].map((name) => ({ name, peers: ['p'] }))
  const lab = await open(t, { sites, rateMbit: 100, rttMs: 20 })
  const a = start(lab, 'a', 'p')
  const b = start(lab, 'b', 'p')
  const c = start(lab, 'c', 'p')
  await Promise.all([b('serve'), c('serve')])
  await Promise.all([a(`connect ${lab.address('b', 'p')}`), b(`connect ${lab.address('c', 'p')}`)])
  for (const peer of [a, b]) {
    const ms = await least(30, () => peer('echo'))
    t.true(ms >= 19 && ms < 30, `a round trip took ${ms} ms`)
  }
  await lab.down('a')
  const [late, ms] = await Promise.all([a('echo'), b('echo').then((ms) => lab.up('a').then(() => ms))])
  t.true(Number(ms) < Number(late), `${String(ms)} ms beside the cut, ${String(late)} ms across`)
})

/** The ways in which a process can end without closing its lab. */
const ENDS = [
  ['an error', 'throw new Error("on purpose")', undefined],
  ['SIGINT', '', 'SIGINT'],
  ['SIGTERM, with a listener of its own', 'process.on("SIGTERM", () => process.exit(3))', 'SIGTERM'],
] as const

for (const [name, code, signal] of ENDS) {
  withNamespaces(`nothing is left after ${name}`, async (t) => {
    const script = `
      import { spawn } from 'node:child_process'
      import { openLab } from ${JSON.stringify(join(import.meta.dirname, 'lab.ts'))}
      const lab = await openLab(${JSON.stringify({ sites: TWO_SITES, rateMbit: 10, rttMs: 10 })})
      const [command, ...args] = lab.exec('hill', 'mast')
      const child = spawn(command, [...args, 'sh', '-c', 'echo inside; exec sleep 1000'], { detached: true })
      await new Promise((resolve) => child.stdout.once('data', resolve))
      console.log(child.pid)
      setTimeout(() => {
        ${code}
        console.log('ready')
      })`
    const child = spawn(process.execPath, ['--input-type=module-typescript', '-e', script], {
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    const ended = once(child, 'close')
    let sleeper = 0
    for await (const line of createInterface({ input: child.stdout })) {
      if (line !== 'ready') sleeper = Number(line)
      else if (signal !== undefined) child.kill(signal)
    }
    await ended
    t.true(sleeper > 0)
    await t.notThrowsAsync(gone(child.pid as number, sleeper))
  })
}

test('a lab on loopback says so, and shapes no traffic', async (t) => {
  const lab = await openLab({ sites: TWO_SITES, rateMbit: 50, rttMs: 40, link: 'loopback' })
  t.deepEqual([lab.link, lab.why], ['loopback', 'asked for'])
  t.deepEqual([lab.exec('hill', 'mast'), lab.address('hill', 'mast')], [[], '127.0.0.1'])
  await t.throwsAsync(lab.down(), { message: /no link on loopback/ })
  t.throws(() => lab.address('hill', 'quay'), { message: /no hill\/quay; there is harbour\/quay, / })
  await lab.close()
})

test('a plan refuses missing, duplicate and invalid names', (t) => {
  const tcp = { congestion: 'cubic', offload: true }
  for (const sites of [
    [],
    [
      { name: 'a', peers: [] },
      { name: 'a', peers: [] },
    ],
    [{ name: 'a', peers: ['p', 'p'] }],
    [{ name: 'a;b', peers: [] }],
  ]) {
    t.throws(() => plan('godwit-1-1', sites, tcp), { code: 'ERR_ASSERTION' })
  }
})

async function open(t: ExecutionContext, options: Parameters<typeof openLab>[0]): Promise<Lab> {
  const lab = await openLab(options)
  t.teardown(() => lab.close())
  return lab
}

/** Runs peer-process.ts as that peer: a line in, its answer out. It ends with the lab. */
function start(lab: Lab, site: string, peer: string): (line: string) => Promise<unknown> {
  const [command, ...args] = [
    ...lab.exec(site, peer),
    process.execPath,
    join(import.meta.dirname, 'peer-process.ts'),
  ]
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  const waiting: ((answer: unknown) => void)[] = []
  createInterface({ input: child.stdout }).on('line', (line) => waiting.shift()?.(JSON.parse(line)))
  return (line) =>
    new Promise((resolve) => {
      waiting.push(resolve)
      child.stdin.write(`${line}\n`)
    })
}

/**
 * The least of several measurements is the link's own figure: other work of the machine only adds to it. Repeats until
 * the figure is at most `enough`.
 */
async function least(enough: number, measure: () => Promise<unknown>): Promise<number> {
  let ms = Infinity
  for (let i = 0; i < 50 && (i < 3 || ms >= enough); i++) ms = Math.min(ms, Number(await measure()))
  return ms
}

/** Resolves when the labs of that process have no namespace and no process left, and the other process has ended. */
async function gone(pid: number, other?: number): Promise<void> {
  const end = performance.now() + 2_000
  for (;;) {
    const left = [...named('/var/run/netns', pid), ...processes(pid, other)]
    if (left.length === 0) return
    if (performance.now() > end) throw new Error(`left: ${left.join(', ')}`)
    await wait(20)
  }
}

const named = (folder: string, pid: number): string[] =>
  readdirSync(folder).filter((name) => name.startsWith(`godwit-${pid}-`))

function processes(pid: number, other?: number): string[] {
  return readdirSync('/proc').filter((id) => {
    if (!/^\d+$/.test(id)) return false
    try {
      // Empty: the process has ended, and its parent has not collected it yet.
      const command = readFileSync(join('/proc', id, 'cmdline'), 'utf8')
      return command !== '' && (Number(id) === other || command.includes(`godwit-${pid}-`))
    } catch {
      return false // It has just ended.
    }
  })
}
