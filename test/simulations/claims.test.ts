/** The chain's checker of claims finds a false claim of each kind. Each test changes what a command tells its user. */
import { runHere } from '../../simulator/batch.ts'
import type { Claim, Lie } from '../../simulator/chain/claims/told.ts'
import { CHAIN, printFinding } from '../../simulator/chain/kind.ts'
import { readScript } from '../../simulator/chain/script.ts'
import { longSerial } from '../tier.ts'

/** The first seed ends with the losses, and the second with files, dry runs and a drain. */
const SEEDS = { losses: 1, others: 7 }
const REPLICATED = `
20 office-1$ godwit vm create db --site hill --image base
25 office-1$ godwit vm protect hill/db --replica office --rpo 2m`
const PINNED = [1, 2, 3]
  .map(
    (n) => `2${n} office-1$ godwit vm create db${n} --site harbour --image base --require host=harbour-${n}`,
  )
  .join('\n')

const listing =
  (changes: object): Lie =>
  (line, ran) => {
    if (line !== 'vm list --json') return ran
    const { items } = JSON.parse(ran.out) as { items: object[] }
    return { ...ran, out: JSON.stringify({ items: items.map((vm) => ({ ...vm, ...changes })) }) }
  }
const losing = (kind: string): Lie => listing({ loss: { host: { kind }, site: { kind } } })
const exiting =
  (command: RegExp, code: (real: number) => number): Lie =>
  (line, ran) =>
    command.test(line) ? { ...ran, code: code(ran.code) } : ran

const PLANTED: Record<Claim, readonly [seed: number, script: string, lie: Lie]> = {
  loss: [SEEDS.losses, REPLICATED, losing('nothing')],
  armed: [SEEDS.losses, REPLICATED, listing({ copy: { state: 'armed' } })],
  'all is well': [SEEDS.losses, REPLICATED, losing('whole')],
  drained: [SEEDS.others, PINNED, exiting(/^peer drain .* --move-vms$/, () => 0)],
  'dry run': [SEEDS.others, REPLICATED, exiting(/--dry-run/, (real) => (real === 0 ? 4 : 0))],
  unchanged: [SEEDS.others, REPLICATED, exiting(/^diff/, () => 0)],
}

for (const [claim, [seed, text, lie]] of Object.entries(PLANTED))
  longSerial(`a false claim is found: ${claim}`, async (t) => {
    const job = { shops: 3, firstSeed: seed, seeds: 1, script: readScript(text) }
    const honest = await runHere(CHAIN, job, seed)
    t.deepEqual(honest.findings.map(printFinding), [])
    const { findings } = await runHere(CHAIN, { ...job, lie }, seed)
    t.regex(findings.map(printFinding).join('\n'), new RegExp(`false claim: ${claim} of`))
  })
