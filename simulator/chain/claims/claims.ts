/**
 * The last phase of a run: it notes what users are told about a calm mesh, and then makes it come
 * true. The claim "armed" is tested earlier, by ending.ts.
 *
 *   "All is well" ──┬──▶ what VMs would lose: a host or a site is destroyed
 *                   └──▶ `apply` and `diff` ──▶ dry runs ──▶ a drained host is destroyed
 */
import type { Chain } from '../chain.ts'
import { ailmentsOf, names, UNNAMED_MS } from '../checkers/health.ts'
import { officeOf, until } from '../operator.ts'
import { tryDrain } from './drains.ts'
import { tryDryRuns } from './dry-runs.ts'
import { tryFiles } from './files.ts'
import { isBounded, tryLosses } from './losses.ts'

/** The time in which the office hears of the guests that the last phase has started. It speaks as of the last report. */
const REPORT_MS = 15_000

export async function tryClaims(chain: Chain): Promise<void> {
  await chain.terminals.sleep(REPORT_MS)
  await tryAllIsWell(chain)
  // A mesh with limited shops must stay whole for the plot with which it ends.
  if (chain.shops.areLimited) return
  if (chain.shops.world.seed % 4 === 1) return tryLosses(chain)
  await tryFiles(chain)
  await tryDryRuns(chain)
  await tryDrain(chain)
}

/**
 * Tests "All is well" VM by VM, because few runs end without any lasting note. A running VM that `status` does not name
 * is protected as asked, and survives its host if it has a standby or replicas.
 */
async function tryAllIsWell(chain: Chain): Promise<void> {
  let verdicts: Verdict[] = []
  await until(chain, UNNAMED_MS, async () => {
    verdicts = await judgeUnnamed(chain)
    return verdicts.every(([, whyFalse]) => whyFalse === false)
  })
  for (const verdict of verdicts) chain.told.judge('all is well', ...verdict)
}

type Verdict = readonly [address: string, whyFalse: string | false]

async function judgeUnnamed(chain: Chain): Promise<Verdict[]> {
  const problems = await chain.problemsAt(officeOf(chain))
  return (await chain.told.vms()).flatMap(({ id, loss }): Verdict[] => {
    const vm = chain.shops.vms().get(id)
    if (vm?.record.wanted !== 'running' || problems.some((problem) => names(problem, vm))) return []
    const { replicas = [], rpo } = vm.spec.protect ?? {}
    const isExposed = (replicas.length > 0 || rpo === '0') && !isBounded(loss?.host)
    const ailment = ailmentsOf(chain).find((each) => each.vm.id === id)?.what
    return [[vm.address, ailment ?? (isExposed && `its loss with its host is ${loss?.host.kind}`)]]
  })
}
