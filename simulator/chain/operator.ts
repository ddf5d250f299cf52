/** What the operator of the last phases of a run does again and again: typing at the office, and waiting. */
import { optionsOf } from '../../node/cli/command.ts'
import { COMMANDS } from '../../node/cli/commands.ts'
import type { SimHost } from '../host.ts'
import type { Chain } from './chain.ts'
import { OFFICE } from './shops.ts'

export const POLL_MS = 5_000

export const officeOf = ({ shops }: Chain): SimHost => shops.cluster.host(`${OFFICE}-1`)

export const commandOf = (words: readonly string[]) =>
  COMMANDS.findLast(({ name }) => `${words.join(' ')} `.startsWith(`${name} `))

/** Whether the command that these words name has an option such as `--yes`. */
export function takes(words: readonly string[], option: string): boolean {
  const command = commandOf(words)
  return command !== undefined && optionsOf(command).some(({ flags }) => flags.includes(option))
}

export async function until(
  { shops, terminals }: Chain,
  ms: number,
  holds: () => Promise<boolean> | boolean,
): Promise<void> {
  const endMs = shops.world.nowMs + ms
  while (!(await holds()) && shops.world.nowMs < endMs) await terminals.sleep(POLL_MS)
}
