/**
 * Judges what users were told by what the lab has then seen. Each function returns why a claim was false, or false if it has held.
 * steps/claims.ts and dry-runs.ts make the claims come true.
 */
import { isDeepStrictEqual } from 'node:util'
import type { VmView } from '../../../node/rpc/views.ts'
import type { Loss } from '../../../node/vm/protection/loss.ts'
import { isBounded } from '../../../simulator/chain/claims/losses.ts'
import { type History, whyWrong } from './history.ts'
import type { Disks } from './sectors.ts'

export type WhyFalse = string | false

/** @param toldMs When the loss was read. @param found What the guest has read after it came back. */
export function whyLossIsFalse(loss: Loss, toldMs: number, history: History, found: Disks): WhyFalse {
  const isSince = loss.kind === 'since'
  const keptUntilMs = isSince ? Date.parse(loss.at ?? '') : toldMs
  if (Number.isNaN(keptUntilMs)) return 'it was to lose the writes since a time that is not given'
  const why = whyWrong(history.between(keptUntilMs, toldMs), found)
  return (
    why !== undefined && `it was to lose ${isSince ? `the writes since ${loss.at}` : 'nothing'}, but ${why}`
  )
}

/** Compares the settings that a VM has with those that it had before a takeover, or with those of its file. */
export function whySettingsDiffer<T extends object>(promised: T, found: Record<keyof T, unknown>): WhyFalse {
  const differences = (Object.keys(promised) as (keyof T & string)[])
    .filter((key) => !isDeepStrictEqual(promised[key], found[key]))
    .map((key) => `${key} is ${JSON.stringify(found[key])} instead of ${JSON.stringify(promised[key])}`)
  return differences.length > 0 && differences.join(', ')
}

/** The process of each guest, by the name of its VM. It is undefined for a guest that does not run, or is paused. */
export type Processes = Readonly<Record<string, number | undefined>>

/** @param before The guests when the host was called drained. @param after The guests some time after it was destroyed. */
export function whyDrainIsFalse(before: Processes, after: Processes): WhyFalse {
  const stopped = Object.keys(before).filter(
    (name) => after[name] === undefined || after[name] !== before[name],
  )
  return stopped.length > 0 && `${stopped.join(', ')} did not run on without it`
}

/** How a command has ended, and all that it has printed. */
type Ended = { readonly code: number; readonly out: string; readonly err: string }

/** @param changed The VMs that the real command has changed. The operator knows of those that are in `line`. */
export function whyDryRunIsFalse(
  line: string,
  dry: Ended,
  real: Ended,
  changed: readonly Pick<VmView, 'id' | 'name'>[],
): WhyFalse {
  if (dry.code !== real.code)
    return `it exits with ${dry.code}, and the command with ${real.code}: ${(dry.code === 0 ? real : dry).err.trim().split('\n').at(-1)}`
  const words = `${line} ${dry.out} ${dry.err}`.split(/[^\w-]+/)
  const unnamed = changed.filter(({ id, name }) => !words.includes(id) && !words.includes(name))
  return unnamed.length > 0 && `it has not named ${unnamed.map(({ name }) => name).join(', ')}`
}

/** Judges a VM that should run, and that `status` does not name. @param hasReplicas Whether its rule asks for replicas. */
export function whyNotWell(
  { copy, loss, state }: Pick<VmView, 'copy' | 'loss' | 'state'>,
  hasReplicas: boolean,
): WhyFalse {
  if (state !== 'running') return `it is ${state}`
  if (copy?.isAutomatic === true && copy.state !== 'armed') return `it is ${copy.state}, and not armed`
  const kind = loss?.host.kind
  if (copy !== undefined && kind !== 'nothing')
    return `its loss with its host is ${kind}, although it has a standby`
  return hasReplicas && !isBounded(loss?.host) && `its loss with its host is ${kind}`
}
