/**
 * Finds out whether this host can write to its data folder. An idle host may write nothing for minutes, so the check
 * opens and syncs a file of its own, the probe. Only a few probes write data. A failed write of a Raft log counts at once.
 *
 *   well ──a probe fails or hangs, or a log cannot be written──▶ faulty ──the probe and the logs succeed──▶ well
 *
 * Invariant: one probe runs at a time, so probes of a disk that hangs block only one thread.
 */
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import {
  WRITE_DATA_EVERY,
  WRITE_HANG_MS,
  WRITE_PROBE_AGAIN_MS,
  WRITE_PROBE_MS,
} from '../../protocols/limits.ts'
import type { WriteFault } from '../../protocols/telemetry/messages.ts'
import type { HostFacts } from './history/host-facts.ts'

const HANGING: WriteFault = {
  kind: 'hanging',
  why: `a write has not ended within ${WRITE_HANG_MS / 1_000} s`,
}

export class WriteCheck {
  /** Why this host cannot write, or undefined while it can. */
  fault: WriteFault | undefined
  readonly #host: Pick<HostFacts, 'probeWrite'>
  #startedMs = -Infinity
  #probes = 0
  #isProbing = false
  #probeFailure: Failure | undefined

  constructor(host: Pick<HostFacts, 'probeWrite'>) {
    this.#host = host
  }

  /** Starts a probe if one is due, and updates `fault`. Returns whether the kind of the fault has changed. */
  tick(nowMs: number, logFailure: Failure | undefined): boolean {
    const before = this.fault?.kind
    const pauseMs = this.fault === undefined ? WRITE_PROBE_MS : WRITE_PROBE_AGAIN_MS
    if (!this.#isProbing && nowMs - this.#startedMs >= pauseMs) this.#probe(nowMs)
    const hangs = this.#isProbing && nowMs - this.#startedMs >= WRITE_HANG_MS
    this.fault = hangs ? HANGING : faultOf(this.#probeFailure ?? logFailure)
    return this.fault?.kind !== before
  }

  #probe(nowMs: number): void {
    this.#startedMs = nowMs
    this.#isProbing = true
    // The probe always writes data during a fault, because nothing else proves that the fault has ended.
    const writesData = this.#probes++ % WRITE_DATA_EVERY === 0 || this.fault !== undefined
    this.#host.probeWrite((outcome) => {
      this.#isProbing = false
      this.#probeFailure = outcome.ok ? undefined : outcome.failure
    }, writesData)
  }
}

const faultOf = (failure: Failure | undefined): WriteFault | undefined =>
  failure && { kind: kindOf(failure), why: describeFailure(failure) }

function kindOf(failure: Failure): WriteFault['kind'] {
  if (failure.code !== 'DISK_FULL') return 'failing'
  return failure.lacksInodes === true ? 'inodes' : 'full'
}
