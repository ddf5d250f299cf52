/**
 * Moves of running guests over a slow link: Godwit's, and in the same run those of stock QEMU (migrate/stock.ts) with the same guests
 * in the same state (migrate/guests.ts). Both ends have the guest's image before the move.
 *
 * Bytes are IP packets on the link with their headers, in both directions. Downtime is the longest time between two beats of the
 * guest's heart, which it writes to its serial port every 10 ms (migrate/beats.ts); `idle_gap_ms` is the same without a move.
 */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { openLab } from '../lab/lab.ts'
import { findMeans } from '../lab/link.ts'
import { type Bench, type Row, row } from './bench.ts'
import { watch } from './migrate/beats-reader.ts'
import { BUSY_SOURCE, measureBusySource } from './migrate/busy-source.ts'
import { FIRST_MOVES, measureFirstMoves } from './migrate/first-moves.ts'
import { ForecastCount, FORECASTS, measureForecasts } from './migrate/forecasts.ts'
import { countingGuest, debianServer, type Guest } from './migrate/guests.ts'
import { measureLan } from './migrate/lan.ts'
import { measureOff, measureResent } from './migrate/other-moves.ts'
import { Ours, type OurMove } from './migrate/ours.ts'
import { openStock, type StockMove } from './migrate/stock.ts'
import { inFolder } from './swarm/setting.ts'

const MIB = 1024 ** 2
const RTT_MS = 80
const FORMS = ['usual', 'best'] as const
type Form = (typeof FORMS)[number]
/** While images are copied to where they are before the moves. */
const PREPARING_MBIT = 500
const IDLE_MS = { full: 30_000, quick: 5_000 }
const QEMU_10 = join(import.meta.dirname, '../guest/qemu-10.sh')

type Subject = {
  readonly name: string
  readonly rates: readonly number[]
  guest(folder: string): Promise<Guest>
}

const counting = (load: 'memory' | 'disk', rates = [20, 50], dataMiB = 64): Subject => ({
  name: `counting 64 MiB, ${load}`,
  rates,
  guest: (folder) => countingGuest(folder, load, { dataMiB }),
})
const debian = (load: 'inserts' | 'pgbench', memoryMiB: number): Subject => ({
  name: `debian ${memoryMiB} MiB, ${load}`,
  rates: [20, 50],
  guest: () => debianServer(load, memoryMiB),
})

const SUBJECTS = [counting('memory'), counting('disk'), debian('inserts', 512), debian('pgbench', 512)]
const MORE = [debian('inserts', 1_024), debian('pgbench', 1_024)]
const QUICK = [counting('disk', [50], 8)]

/** What is asked of a used Debian server over this link. */
const GOAL_MBIT = 20
const GOALS = {
  usual: { bytes: { must: 1 / 15, aim: 1 / 24 }, time: { must: 1 / 12, aim: 1 / 20 } },
  best: { bytes: { must: 0.5, aim: 0.4 }, time: { must: 0.45, aim: 0.25 } },
  ramMiB: { 512: { must: 40, aim: 28 }, 1024: { must: 45, aim: 30 } },
  downtimeMs: {
    inserts: { must: 100 + 5 * RTT_MS, aim: 40 + 3 * RTT_MS },
    pgbench: { must: 1_000, aim: 100 + 3 * RTT_MS },
  },
  back: { must: 0.6, aim: 0.5 },
  forecastError: { must: 0.2, aim: 0.1 },
} as const

export const migrate: Bench = async (options) => {
  const { quick, full, only = '', print } = options
  const means = findMeans()
  if (means.kind === 'loopback')
    return { rows: [], note: `no link between sites here: ${means.why}`, impossible: true }
  const qemu = await useNewQemu().catch((error: unknown) => error as Error)
  if (qemu instanceof Error) return { rows: [], note: `no QEMU: ${qemu.message}`, impossible: true }
  const rows: Row[] = []
  const notes = [`${qemu}, TCG; netns+${means.kind}, ${RTT_MS} ms`]
  for (const subject of quick ? QUICK : full ? [...SUBJECTS, ...MORE] : SUBJECTS) {
    const isChosen = (rate: number, form: Form): boolean =>
      `${caseOf(rate, subject)}, ${form}`.startsWith(only)
    const rates = subject.rates.filter((rate) => FORMS.some((form) => isChosen(rate, form)))
    const forms = FORMS.filter((form) => rates.some((rate) => isChosen(rate, form)))
    if (rates.length === 0) continue
    const run = await inFolder((folder) =>
      measure({ ...subject, rates }, folder, { forms, idleMs: quick ? IDLE_MS.quick : IDLE_MS.full, print }),
    )
    rows.push(...run.rows)
    notes.push(...run.notes)
  }
  // A quick run has time for one case.
  if (!quick || only !== '') rows.push(...(await inFolder((folder) => measureLan(folder, options))))
  if (!quick) {
    if ('cold'.startsWith(only)) rows.push(...(await inFolder((folder) => measureOff(folder, print))))
    if ('cut'.startsWith(only)) rows.push(...(await inFolder((folder) => measureResent(folder, print))))
    if (BUSY_SOURCE.startsWith(only))
      rows.push(...(await inFolder((folder) => measureBusySource(folder, print))))
    for (const kind of ['counting', 'debian'] as const) {
      if (FIRST_MOVES[kind].startsWith(only))
        rows.push(...(await inFolder((folder) => measureFirstMoves(kind, folder, print))))
      if (FORECASTS[kind].startsWith(only))
        rows.push(...(await inFolder((folder) => measureForecasts(kind, folder, print))))
    }
  }
  return { rows, note: notes.join('; ') }
}

const caseOf = (rate: number, { name }: Subject): string => `live, ${rate} Mbit/s, ${name}`

/** Older ones lose writes of a busy guest that migrates under TCG. @returns Its version. */
async function useNewQemu(): Promise<string> {
  const run = promisify(execFile)
  const { stdout: folder } = await run(QEMU_10)
  process.env['PATH'] = `${folder.trim()}:${process.env['PATH'] ?? ''}`
  const { stdout } = await run('qemu-system-x86_64', ['--version'])
  return /QEMU emulator version [\d.]+/.exec(stdout)?.[0] ?? stdout
}

type Measured = { readonly rows: Row[]; readonly notes: string[] }

/**
 * One guest at each rate. Both guests start at the same time, as that takes a server minutes; Godwit's is paused while stock QEMU moves
 * its own.
 */
async function measure(
  subject: Subject,
  folder: string,
  {
    forms,
    idleMs,
    print,
  }: { readonly forms: readonly Form[]; readonly idleMs: number; readonly print: (line: string) => void },
): Promise<Measured> {
  const { name, rates } = subject
  const guest = await subject.guest(folder)
  const sites = rates.map((rate) => `hill${rate}`)
  const stockLab = await labOf(['origin', 'hill'])
  const ourLab = await labOf(['origin', ...sites])
  const ours = await Ours.open(ourLab, ['origin', ...sites])
  try {
    const vm = await ours.create('guest', guest, sites)
    const stock = await openStock(guest, stockLab, join(folder, 'stock'))
    await ours.ready(vm)
    print(`${name}: both guests are ready`)
    await ours.pause(vm)
    const theirs = new Map<string, StockMove>()
    for (const rate of rates) {
      await stockLab.set({ rateMbit: rate })
      for (const form of forms) {
        const move = await stock.move(form)
        theirs.set(`${rate} ${form}`, move)
        print(`${caseOf(rate, subject)}: stock QEMU, ${form}: ${described(move)}`)
      }
    }
    await stock.close()
    await ours.resume(vm)

    const result: Measured = { rows: [], notes: [] }
    for (const [at, rate] of rates.entries()) {
      const site = sites[at] as string
      await ourLab.set({ rateMbit: rate })
      const quiet = await watch(guest, [ours.log(vm, 'origin')])
      await sleep(idleMs)
      const idle = await quiet.end()
      const there = await ours.move(vm, ['origin', site])
      const back = await ours.move(vm, [site, 'origin'])
      const about = caseOf(rate, subject)
      print(`${about}: godwit: ${described(there)}, back ${described(back)}`)
      print(`${about}: godwit had predicted ${predicted(there)}, back ${predicted(back)}`)
      print(`${about}: godwit's phases: ${there.phases}`)
      const ranges = new ForecastCount(print)
      ranges.add('there', there)
      ranges.add('back', back)
      result.rows.push(...ranges.rows(about))
      if (there.beats.hasBooted)
        result.notes.push(`${about}: godwit shut the guest down: ${there.job.result['powered off'] ?? ''}`)
      const isGoal = rate === GOAL_MBIT && guest.userData !== undefined
      for (const form of forms) {
        const move = theirs.get(`${rate} ${form}`) as StockMove
        result.rows.push(...compared(`${about}, ${form}`, there, move, isGoal ? GOALS[form] : undefined))
        if (move.isBound) result.notes.push(`${about}, ${form}: stock QEMU was stopped after 10 minutes`)
      }
      result.rows.push(...alone(about, guest, { there, back, idleMs: idle.longestMs, isGoal }))
    }
    return result
  } finally {
    await ours.close()
    await stockLab.close()
  }
}

const labOf = (sites: readonly string[]) =>
  openLab({
    sites: sites.map((name) => ({ name, peers: ['host'] })),
    rateMbit: PREPARING_MBIT,
    rttMs: RTT_MS,
  })

const described = ({ seconds, wireBytes, beats }: StockMove | OurMove): string =>
  `${(wireBytes / MIB).toFixed(1)} MiB, ${seconds.toFixed(1)} s, ` +
  (beats === undefined
    ? 'stopped'
    : `downtime ${Math.round(beats.longestMs)} ms (the reader looked away for ${Math.round(beats.lookMs)} ms)`)

const predicted = ({ forecast: { wireBytes, seconds, downtimeSeconds }, job }: OurMove): string =>
  `${(wireBytes / MIB).toFixed(1)} of ${(job.wireBytes / MIB).toFixed(1)} MiB without headers, ${seconds} s, downtime ${downtimeSeconds} s`

type Goal = { readonly must: number; readonly aim: number }

function compared(
  name: string,
  ours: OurMove,
  theirs: StockMove,
  goals: { readonly bytes: Goal; readonly time: Goal } | undefined,
): Row[] {
  const about = { case: name, better: 'lower' } as const
  return [
    row({
      ...about,
      metric: 'wire_over_qemu',
      value: ours.wireBytes / theirs.wireBytes,
      unit: 'ratio',
      ...goals?.bytes,
    }),
    row({
      ...about,
      metric: 'time_over_qemu',
      value: ours.seconds / theirs.seconds,
      unit: 'ratio',
      ...goals?.time,
    }),
    row({ ...about, metric: 'qemu_mib', value: theirs.wireBytes / MIB, unit: 'MiB' }),
    row({ ...about, metric: 'qemu_s', value: theirs.seconds, unit: 's' }),
    row({
      ...about,
      metric: 'qemu_downtime_ms',
      value: theirs.beats?.longestMs ?? null,
      unit: 'ms',
      ...(theirs.beats === undefined && { why: 'stopped after 10 minutes' }),
    }),
  ]
}

type Ends = {
  readonly there: OurMove
  readonly back: OurMove
  readonly idleMs: number
  readonly isGoal: boolean
}

function alone(name: string, guest: Guest, { there, back, idleMs, isGoal }: Ends): Row[] {
  const about = { case: name, better: 'lower' } as const
  const { load } = guest
  const downtimeGoal = load === 'inserts' || load === 'pgbench' ? GOALS.downtimeMs[load] : undefined
  return [
    row({ ...about, metric: 'mib', value: there.wireBytes / MIB, unit: 'MiB' }),
    row({ ...about, metric: 's', value: there.seconds, unit: 's' }),
    row({
      ...about,
      metric: 'downtime_ms',
      value: there.beats.longestMs,
      unit: 'ms',
      ...(isGoal && downtimeGoal),
    }),
    row({ ...about, metric: 'idle_gap_ms', value: idleMs, unit: 'ms' }),
    row({
      ...about,
      metric: 'ram_mib',
      unit: 'MiB',
      ...(there.memoryBytes === undefined
        ? { value: null, why: 'the guest was shut down for the move' }
        : { value: there.memoryBytes / MIB }),
      ...(isGoal && GOALS.ramMiB[guest.memoryMiB as keyof typeof GOALS.ramMiB]),
    }),
    row({
      ...about,
      metric: 'back_over_first',
      value: back.wireBytes / there.wireBytes,
      unit: 'ratio',
      ...(isGoal && GOALS.back),
    }),
    ...forecastErrors(name, 'predicted', there, isGoal),
    ...forecastErrors(name, 'predicted_back', back, isGoal),
  ]
}

function forecastErrors(name: string, prefix: string, move: OurMove, isGoal: boolean): Row[] {
  const { beats, forecast, job, seconds } = move
  const figures = [
    ['bytes', forecast.wireBytes, job.wireBytes],
    ['time', forecast.seconds, seconds],
    ['downtime', forecast.downtimeSeconds, beats.longestMs / 1_000],
  ] as const
  return figures.map(([what, predicted, actual]) =>
    row({
      case: name,
      better: 'lower',
      metric: `${prefix}_${what}_error`,
      unit: 'ratio',
      ...(predicted === null
        ? { value: null, why: 'nothing was predicted: the link could not be measured' }
        : { value: Math.abs(predicted / actual - 1) }),
      // Time and downtime are given as ranges.
      ...(isGoal && what === 'bytes' && GOALS.forecastError),
    }),
  )
}
