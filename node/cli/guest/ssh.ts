/** `godwit vm ssh`: the system's ssh, with `vm forward --stdio` as its proxy. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { constants } from 'node:os'
import { GodwitError } from '../../../protocols/errors.ts'
import { SIGNALLED, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { askForTicket } from './visit.ts'

export async function runSsh(session: Session): Promise<number> {
  const [, user, name] = /^(?:(.+)@)?([^@]+)$/.exec(session.word('vm')) ?? usage('write VM or USER@VM')
  // Access is checked before ssh starts, so that a refusal keeps its own exit status. From the proxy it would become
  // ssh's 255.
  const { id, vm } = await askForTicket(session, 'vm.forward', { name, port: 22 })
  if (![id, vm].every((each) => /^\w[\w.-]*$/.test(each))) usage(`${vm} is no name that ssh takes`)
  const given = { ...session.flags, timeout: session.text('timeout') } as Record<string, unknown>
  const flags = ['config', 'data-dir', 'socket', 'timeout'].flatMap((flag) =>
    typeof given[flag] === 'string' ? [`--${flag}=${given[flag]}`] : [],
  )
  const proxy = [process.execPath, process.argv[1] ?? '', ...flags, 'vm', 'forward', id, '--stdio']
  // The host key is stored under the VM's id, which survives moves and renames, and differs for a new VM of the same
  // name. HostName is set too, because ssh shares connections by it.
  const alias = `${id.toLowerCase()}.godwit`
  const args = [
    `-oProxyCommand=${proxy.map(quoted).join(' ')} %p`,
    `-oHostKeyAlias=${alias}`,
    `-oHostName=${alias}`,
    ...(user === undefined ? [] : ['-l', user]),
    `${vm}.godwit`,
    ...session.names,
  ]
  session.close()
  const ssh = spawn('ssh', args, { stdio: 'inherit', env: session.io.env })
  void session.io.stopped().then((signal) => ssh.kill(signal as NodeJS.Signals))
  const [code, signal] = (await once(ssh, 'exit').catch((error: NodeJS.ErrnoException) => {
    const why = error.code === 'ENOENT' ? 'not installed; its package is openssh-client' : error.message
    throw new GodwitError({ code: 'IO', path: 'ssh', why })
  })) as [number | null, NodeJS.Signals]
  return code ?? SIGNALLED + constants.signals[signal]
}

/**
 * Quotes a word for the shell that runs the proxy, after ssh has expanded `%`. On Windows there is no shell, and no
 * path has a double quote.
 */
function quoted(word: string): string {
  const whole = process.platform === 'win32' ? `"${word}"` : `'${word.replaceAll("'", String.raw`'\''`)}'`
  return whole.replaceAll('%', '%%')
}
