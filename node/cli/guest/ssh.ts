/** `godwit vm ssh`: the system's ssh, with `vm forward --stdio` as its proxy. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { constants, homedir } from 'node:os'
import { join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { shellQuoted } from '../../../protocols/wording/shell-quoting.ts'
import { SIGNALLED, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { askForTicket } from './visit.ts'
import { ownKeyFile } from './own-key.ts'

export async function runSsh(session: Session): Promise<number> {
  const [, user, name] = /^(?:(.+)@)?([^@]+)$/.exec(session.word('vm')) ?? usage('write VM or USER@VM')
  // Access is checked before ssh starts, so that a refusal keeps its own exit status. From the proxy it would become
  // ssh's 255.
  const { id, user: defaultUser, vm } = await askForTicket(session, 'vm.forward', { name, port: 22 })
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
    ...(defaultUser === undefined ? session.names : withLogin(session, defaultUser)),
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

/** Matches an option of ssh whose value is the next word. */
const TAKES_VALUE = /^-[46AaCfGgKkMNnqsTtVvXxYy]*[BbcDEeFIiJLlmOoPpQRSWw]$/
/** The keys that ssh offers by default, and no longer offers once it is given another key. */
const USUAL_KEYS = ['id_rsa', 'id_ecdsa', 'id_ecdsa_sk', 'id_ed25519', 'id_ed25519_sk']

/**
 * Returns the typed words with the options for the login that `vm create` has set up. These options follow the typed
 * options, because ssh uses the first value that it is given.
 */
function withLogin(session: Session, user: string): string[] {
  const words = session.names
  const command = words.findIndex(
    (word, at) => !/^-[^-]/.test(word) && !TAKES_VALUE.test(words[at - 1] ?? ''),
  )
  const keys = [ownKeyFile(session), ...USUAL_KEYS.map((name) => join(homedir(), '.ssh', name))]
  const identities = keys.filter((file) => existsSync(file)).flatMap((file) => ['-i', file])
  const options = ['-l', user, '-oStrictHostKeyChecking=accept-new', ...identities]
  return words.toSpliced(command < 0 ? words.length : command, 0, ...options)
}

/**
 * Quotes a word for the shell that runs the proxy, after ssh has expanded `%`. On Windows there is no shell, and no
 * path has a double quote.
 */
function quoted(word: string): string {
  const whole = process.platform === 'win32' ? `"${word}"` : shellQuoted(word)
  return whole.replaceAll('%', '%%')
}
