/** Refuses a destination on another machine in any argument or option whose row says that the command writes there. */
import { resolve } from 'node:path'
import { looksRemote, remotePathRefusal } from '../../base/remote-paths.ts'
import { camel, type Command, longOf } from '../command.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

export function checkDestinations(session: Session, { arguments: words = [], options = [] }: Command): void {
  const typed = [
    ...words.filter(({ file }) => file === 'written').map((row) => session.words[row.name]),
    ...options
      .filter(({ file }) => file === 'written')
      .map((row) => session.values[camel(longOf(row).slice(2))]),
  ]
  for (const path of typed) {
    if (typeof path !== 'string' || !looksRemote(path)) continue
    const { next, why } = remotePathRefusal(path, resolve(session.io.cwd, path))
    usage(why, next)
  }
}
