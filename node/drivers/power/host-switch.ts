/**
 * Puts a real host to sleep, and wakes other hosts.
 *
 * Invariant: a host sleeps only by the command that its own configuration names.
 */
import type { Config } from '../../base/config/config.ts'
import type { PowerSwitch, Woken } from './power-switch.ts'

const lan = () => import('./wake-on-lan.ts')

export function hostSwitch(config: Config['sleep']): PowerSwitch {
  const timeoutMs = config.timeoutSeconds * 1_000
  return {
    canSleep: config.command.length > 0,
    hasHook: config.wakeCommand.length > 0,
    timeoutMs,
    card: (neighbours, done) =>
      void lan()
        .then(({ findCard }) => findCard(config.interface, neighbours))
        .then(done, () => done(undefined)),
    arm: (card, done) =>
      void faultOf(
        'Wake-on-LAN',
        lan().then(({ arm }) => arm(card)),
      ).then(done),
    sleep: (done) => void faultOf('sleep.command', run(config.command, { timeoutMs })).then(done),
    reaches: (card, done) =>
      void lan()
        .then(({ routeTo }) => routeTo(card.address) !== undefined)
        .then(done, () => done(false)),
    wake: (host, done) => void wake(config.wakeCommand, host).then(done),
  }
}

async function wake(hook: readonly string[], { card, name, site }: Woken): Promise<string | undefined> {
  const env = { GODWIT_WAKE_PEER: name, GODWIT_WAKE_SITE: site, GODWIT_WAKE_MAC: card?.macs[0] ?? '' }
  const faults = await Promise.all([
    ...(card
      ? [
          faultOf(
            'Wake-on-LAN',
            lan().then(({ sendMagic }) => sendMagic(card)),
          ),
        ]
      : []),
    ...(hook.length > 0 ? [faultOf('sleep.wakeCommand', run(hook, { env }))] : []),
  ])
  return faults.includes(undefined)
    ? undefined
    : faults.join('; ') || 'it knows no card, and has no sleep.wakeCommand'
}

const run = async (
  argv: readonly string[],
  terms: { env?: NodeJS.ProcessEnv; timeoutMs?: number },
): Promise<string> => (await import('../../base/program.ts')).runProgram(argv, terms)

const faultOf = (what: string, work: Promise<unknown>): Promise<string | undefined> =>
  work.then(
    () => undefined,
    (error: Error) => `${what} failed: ${error.message}`,
  )
