/** Tests that a dry run predicts its command: whether it is refused, and which VMs it changes. */
import { isDeepStrictEqual } from 'node:util'
import { PARTIAL } from '../../../node/cli/failures.ts'
import { aspectsOf } from '../aspects.ts'
import type { Chain } from '../chain.ts'
import { isDrill } from '../checkers/changes.ts'
import { ON_A_VM, ON_THE_MESH } from '../commands.ts'
import { officeOf, takes, until } from '../operator.ts'
import { lineOf } from '../script.ts'
import type { Shops } from '../shops.ts'
import { drawHabits } from '../traits.ts'

const TRIES = 12
const DRAWS_MAX = 200
/** The time after a command in which its effects reach every peer, so that they do not disturb the next dry run. */
const SETTLE_MS = 3_000
const MOVE_MS = 30_000

export async function tryDryRuns(chain: Chain): Promise<void> {
  const { shops, terminals } = chain
  const dice = shops.world.random('dry runs')
  const { till } = drawHabits(shops.world)
  for (let draws = 0, tries = 0; draws < DRAWS_MAX && tries < TRIES; draws++) {
    const vms = [...shops.vms().values()].filter(({ spec }) => !isDrill(spec))
    if (vms.length === 0) return
    const vm = dice.pick(vms)
    const fresh = (prefix: string): string => `${prefix}${1_000 + draws}`
    const [, draw] = dice.pick([...ON_A_VM, ...ON_THE_MESH])
    const line = draw({ shops, dice, till, fresh, vm, name: vm.address, at: officeOf(chain) })
    if (typeof line !== 'string' || line.includes('--dry-run') || !takes(lineOf(line).words, '--dry-run'))
      continue
    tries++
    await until(chain, MOVE_MS, () => !isMoving(shops))
    await compare(chain, line)
    await terminals.sleep(SETTLE_MS)
  }
}

const isMoving = (shops: Shops): boolean =>
  shops
    .up()
    .some(({ node }) =>
      node?.context.jobs.list().some(({ kind, state }) => kind === 'move' && state === 'running'),
    )

async function compare({ orders, shops, told }: Chain, line: string): Promise<void> {
  const before = shops.vms()
  const wasMoving = isMoving(shops)
  const dry = await told.by(line.replace(/( <<< |$)/, ' --dry-run$1'))
  // A move, which a policy may begin at any time, changes what a command meets.
  if (wasMoving || isMoving(shops)) return
  const real = await told.by(line)
  const order = orders.all.at(-1)
  // A command that has begun its work and then failed has met something that no dry run can know.
  if (order === undefined || order.end === 'unknown') return
  // A detached command exits before the steps that its dry run has said would fail.
  if (line.includes('--detach') && dry.code === PARTIAL) return
  const unnamed = [...order.vms.keys()].flatMap((id) => {
    const [old, now] = [before, shops.vms()].map((vms) => vms.get(id))
    const isChanged = old !== undefined && !isDeepStrictEqual(aspectsOf(old), now && aspectsOf(now))
    return isChanged && !`${line} ${dry.out}${dry.err}`.includes(old.record.name) ? old.address : []
  })
  const whyFalse =
    (dry.code === 0) === (real.code === 0)
      ? unnamed.length > 0 && `it has not named ${unnamed.join(', ')}`
      : `it exits with ${dry.code}, and the command with ${real.code}: ${dry.code === 0 ? real.err : dry.err}`
  told.judge('dry run', order.text, whyFalse)
}
