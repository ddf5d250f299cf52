/** Whether a guest runs during its move: decided before it begins (node/api/vm-move.ts), and again by the move itself. */
import type { Failure } from '../../protocols/errors.ts'
import type { Engine, Wishes } from '../../protocols/move/messages.ts'

type Known = {
  readonly mode: Wishes['mode']
  /** What runs the guest now; undefined when it cannot send running guests. */
  readonly engine: Engine | undefined
  /** The destination's reason; empty when it can take the guest while it runs, undefined without an answer, as from earlier versions. */
  readonly answered: string | undefined
}

/** Why the guest has to be off; empty when it can run. */
export function whyCold({ mode, engine, answered }: Known): string {
  if (mode === 'cold') return 'it was asked for'
  if (engine === undefined) return 'its host cannot send a running guest'
  return answered ?? 'the destination has not said that it can take a running guest'
}

/** Whether the operator allows no power-off. */
type Asked = { readonly mode: Wishes['mode']; readonly pauseMsMax?: number | undefined }
export const mustRun = ({ mode, pauseMsMax }: Asked): boolean =>
  mode === 'live' || mode === 'warm' || pauseMsMax !== undefined

/** How a guest moves that was asked to move in this mode. */
export const modeOf = (
  asked: Wishes['mode'] | undefined,
  isCarried: boolean,
): Exclude<Wishes['mode'], 'auto'> => (!isCarried ? 'cold' : asked === 'warm' ? 'warm' : 'live')

export const refusedCold = (vm: string, why: string, to = ''): Failure => ({
  code: 'MOVE_REFUSED',
  vm,
  why: `it cannot run meanwhile: ${why}`,
  next: `godwit vm move ${vm}${to && ` --to ${to}`} --mode cold`,
})
