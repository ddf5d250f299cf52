/** Lives weeks of one chain of shops with real peers, QEMU and PostgreSQL, up to the first day that fails. It needs root. */
import { random } from '../../../simulator/random.ts'
import { keepLogs } from '../kept-logs.ts'
import { Chain, SHOPS } from './chain.ts'
import { closeDay } from './checks.ts'
import { DAYS, killDuringUpdate } from './days.ts'
import { openShops } from './fleet.ts'
import { Hosts } from './hosts.ts'
import { StatusWatch } from './status.ts'

type Order = {
  readonly seed: number
  /** Weeks begin until there were this many, and `hours` have passed. */
  readonly count: number
  readonly hours: number
  readonly only: string
  readonly packageFile: string | undefined
}
type Print = (line: string) => void

/** @returns The exit status. */
export async function liveWeeks(order: Order, print: Print): Promise<number> {
  if (!Object.keys(DAYS).some((name) => name.includes(order.only))) {
    print(`no day has "${order.only}" in its name:\n${Object.keys(DAYS).join('\n')}`)
    return 2
  }
  const startMs = Date.now()
  const chain = new Chain(await Hosts.open())
  const watch = new StatusWatch(chain)
  try {
    const open = () => chain.hosts.form(order.packageFile).then(() => openShops(chain))
    if (!(await live(chain, 'the shops open', open, print))) return 1
    watch.start()
    for (let week = 1; week <= order.count || Date.now() - startMs < order.hours * 3_600_000; week++) {
      const days = random(order.seed, `week ${week}`).shuffle(Object.entries(DAYS))
      for (const [name, day] of days.filter(([each]) => each.includes(order.only))) {
        // Each day has its own dice, so that it draws the same with --only.
        const dice = random(order.seed, `${name} ${week}`)
        if (!(await live(chain, name, () => day(chain, dice), print))) return 1
      }
      const update = () => killDuringUpdate(chain, random(order.seed, `update ${week}`))
      if (!(await live(chain, 'an update after all that, through kill -9', update, print))) return 1
      print(
        `seed ${order.seed}: week ${week} held after ${secondsSince(startMs)} s; ${figures(chain, watch)}`,
      )
    }
    return 0
  } finally {
    await watch.close()
    await chain.close()
  }
}

/** @returns Whether the day and the checks of its evening have passed. */
async function live(chain: Chain, name: string, day: () => Promise<void>, print: Print): Promise<boolean> {
  const startMs = Date.now()
  chain.note(`== ${name}`)
  try {
    await day()
    await closeDay(chain)
    print(`ok     ${name}  (${secondsSince(startMs)} s)`)
    return true
  } catch (error) {
    print(`FAILED ${name}  (${secondsSince(startMs)} s)`)
    print((error as Error).message.replace(/^/gm, '         '))
    for (const host of chain.hosts.running())
      for (const words of [['status'], ['vm', 'list']]) await chain.attempt(words, host)
    print(`         logs, and the commands in diary.log: ${keepLogs(chain.hosts.mesh)}`)
    return false
  }
}

function figures(chain: Chain, { longestSilenceMs }: StatusWatch): string {
  const ledgers = SHOPS.map((shop) => chain.ledger(shop))
  const rows = ledgers.reduce((sum, { sales }) => sum + sales.length, 0)
  const back = ledgers.reduce((sum, { takenBack }) => sum + takenBack, 0)
  return [
    `${rows} rows, ${back} of them given up by commands`,
    `${chain.commands} commands, ${chain.advised} of them advised`,
    `status missed a harm for ${Math.round(longestSilenceMs / 1_000)} s at most`,
  ].join('; ')
}

const secondsSince = (startMs: number): number => Math.round((Date.now() - startMs) / 1_000)
