/**
 * Runs all simulations in turn until the time is over, each seed twice on one thread. It first repeats the seeds that
 * failed in earlier nights.
 */
import type { Thread } from '../batch.ts'
import type { Smaller, Subject } from './subjects.ts'

/** A seed that failed, or whose two runs differed. It is kept until it passes. */
export type Fault = {
  readonly subject: string
  readonly seed: number
  readonly why: string
  readonly again: string
  readonly smaller?: Smaller
}

type Walked = {
  seeds: number
  failed: number
  cpuMs: number
  readonly moments: Record<string, number>
}

export type Night = {
  readonly subjects: ReadonlyMap<string, Walked>
  readonly faults: readonly Fault[]
  /** The seeds that failed in earlier nights and pass now. */
  readonly mended: readonly Fault[]
}

export type NightOptions = {
  readonly subjects: readonly Subject[]
  readonly firstSeed: number
  readonly kept: readonly Fault[]
  readonly threads: readonly Thread[]
  /** Returns whether the time is over, after which no further seed is started. */
  readonly isOver: () => boolean
  /** Called after each seed. */
  readonly onSeed: (night: Night) => void
}

/** The most failed seeds of one simulation that are shrunk. Further seeds with the same fault would reveal nothing new. */
const FAULTS_PER_SUBJECT_MAX = 3

export async function walk(terms: NightOptions): Promise<Night> {
  const { subjects, firstSeed, kept, threads, isOver, onSeed } = terms
  const walked = new Map<string, Walked>(
    subjects.map(({ name }) => [name, { seeds: 0, failed: 0, cpuMs: 0, moments: {} }]),
  )
  const night = { subjects: walked, faults: [] as Fault[], mended: [] as Fault[] }

  const twice = async (thread: Thread, subject: Subject, seed: number): Promise<string> => {
    const sum = walked.get(subject.name) as Walked
    const first = await subject.run(thread, seed)
    const second = await subject.run(thread, seed)
    const isSame = first.hash === second.hash
    const why = isSame ? first.why : `not deterministic: ${first.hash}, then ${second.hash}`
    sum.seeds++
    sum.cpuMs += first.cpuMs + second.cpuMs
    if (why !== '') sum.failed++
    for (const [name, times] of Object.entries(first.moments))
      sum.moments[name] = (sum.moments[name] ?? 0) + times
    return why
  }

  const again = kept.flatMap((fault) => {
    const subject = subjects.find(({ name }) => name === fault.subject)
    return subject === undefined ? [] : [{ subject, fault, seed: fault.seed }]
  })
  let turn = 0
  let round = 0
  const next = (): { subject: Subject; fault?: Fault; seed: number } | undefined => {
    const earlier = again.shift()
    if (earlier !== undefined) return earlier
    if (turn === subjects.length) [turn, round] = [0, round + 1]
    const subject = subjects[turn++]
    return subject && { subject, seed: firstSeed + round }
  }
  const lane = async (thread: Thread): Promise<void> => {
    while (!isOver()) {
      const each = next()
      if (each === undefined) return
      const { subject, seed, fault } = each
      const why = await twice(thread, subject, seed)
      if (why !== '')
        night.faults.push({
          subject: subject.name,
          seed,
          why,
          again: subject.again(seed),
          ...(fault?.smaller && { smaller: fault.smaller }),
        })
      else if (fault !== undefined) night.mended.push(fault)
      onSeed(night)
    }
  }
  await Promise.all(threads.map(lane))
  // Seeds that failed in earlier nights stay on the list of failures if there was no time to run them again.
  night.faults.push(...again.map(({ fault }) => fault))
  return night
}

/** Shrinks the first failed seeds of each simulation, and adds the smaller case to each failure. */
export function shrunk(faults: readonly Fault[], subjects: readonly Subject[]): Fault[] {
  const tries = new Map<string, number>()
  return faults.map((fault) => {
    const subject = subjects.find(({ name }) => name === fault.subject)
    const tried = tries.get(fault.subject) ?? 0
    const isExact = !fault.why.startsWith('not deterministic')
    if (subject === undefined || fault.smaller !== undefined || !isExact || tried >= FAULTS_PER_SUBJECT_MAX)
      return fault
    tries.set(fault.subject, tried + 1)
    return { ...fault, smaller: subject.shrink(fault.seed, fault.why) }
  })
}
