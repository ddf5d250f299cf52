/** Debian's docker-registry on loopback, with one login. */
import { execFile, spawn } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { until } from '../e2e/support.ts'
import { online } from '../guest/online.ts'

export const LOGIN = { user: 'till', password: 'pass: wörd' }

type Registry = {
  readonly port: number
  /** As `podman login` writes it. */
  readonly authFile: string
  /** @param source As skopeo names it. @returns The source for `image import`. */
  push(source: string, name: string, ...flags: string[]): Promise<string>
  close(): void
}

const run = promisify(execFile)
const PROGRAM = '/usr/bin/docker-registry'

/**
 * @param certificate With its key. Without it the registry speaks plain HTTP.
 * @param prefix Runs a command on the machine whose loopback it uses.
 */
export async function openRegistry(
  folder: string,
  certificate?: string,
  prefix: readonly string[] = [],
): Promise<Registry> {
  mkdirSync(folder, { recursive: true })
  const config = join(folder, 'config')
  const users = join(folder, 'users')
  const authFile = join(folder, 'auth.json')
  const bcrypt = await run('perl', ['-e', 'print crypt($ARGV[0], q($2b$04$) . "e" x 22)', LOGIN.password])
  writeFileSync(users, `${LOGIN.user}:${bcrypt.stdout}\n`)
  const http = {
    addr: '127.0.0.1:0',
    ...(certificate !== undefined && { tls: { certificate, key: certificate } }),
  }
  const storage = { filesystem: { rootdirectory: join(folder, 'data') } }
  writeFileSync(
    config,
    JSON.stringify({ version: '0.1', http, storage, auth: { htpasswd: { realm: 'lab', path: users } } }),
  )
  // The package would start a service.
  if (!existsSync(PROGRAM))
    await run(...online('sh', ['-ec', 'apt-get -qq download docker-registry; dpkg -x *.deb .']), {
      cwd: folder,
    })
  const program = existsSync(PROGRAM) ? PROGRAM : join(folder, PROGRAM)
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...prefix, program, 'serve', config], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let port = 0
  child.stderr.on(
    'data',
    (line) => (port ||= Number(/listening on [\d.]+:(\d+)/.exec(String(line))?.[1] ?? 0)),
  )
  await until('the registry to listen', () => port > 0)
  const auth = Buffer.from(`${LOGIN.user}:${LOGIN.password}`).toString('base64')
  writeFileSync(authFile, JSON.stringify({ auths: { [`127.0.0.1:${port}`]: { auth } } }))
  return {
    port,
    authFile,
    async push(source, name, ...flags) {
      const target = `docker://127.0.0.1:${port}/${name}`
      await run('env', [
        ...prefix,
        'skopeo',
        'copy',
        '-q',
        '--dest-tls-verify=false',
        '--authfile',
        authFile,
        ...flags,
        source,
        target,
      ])
      return target
    },
    close: () => void child.kill('SIGKILL'),
  }
}
