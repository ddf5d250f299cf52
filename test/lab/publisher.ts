/** The owner of an apt repository: a GnuPG key, the scripts of node/packaging, and a web server for the repository's folder. */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import { globSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { until } from '../e2e/support.ts'

const PROJECT = join(import.meta.dirname, '../..')
export const KEY = 'packages@example.org'

/** The newest package for amd64 in dist/. */
export function builtPackage(): string {
  const file = globSync('dist/godwit_*_amd64.deb', { cwd: PROJECT }).sort().at(-1)
  if (file === undefined) throw new Error('dist/ has no package for amd64: npm run package')
  return join(PROJECT, file)
}

export class Publisher {
  readonly folder = mkdtempSync(join(tmpdir(), 'godwit-publisher-'))
  readonly repository = join(this.folder, 'repository')
  readonly url: string
  readonly #env = { ...process.env, GNUPGHOME: join(this.folder, 'gnupg'), INIT_CWD: this.folder }
  #server: ChildProcess | undefined

  /** @param address The IP address and port of the web server. */
  constructor(address: string) {
    this.url = `http://${address}/`
    mkdirSync(this.#env.GNUPGHOME, { mode: 0o700 })
    this.createKey(KEY)
  }

  createKey(mail: string): void {
    const args = [
      '--batch',
      '--passphrase=',
      '--quick-generate-key',
      `Godwit <${mail}>`,
      'ed25519',
      'sign',
      'never',
    ]
    execFileSync('gpg', args, { env: this.#env, stdio: 'pipe' })
  }

  /** Runs a script as `npm run` does when it is typed in `folder`. */
  run(script: 'repository' | 'box-image', ...args: string[]): { code: number | null; out: string } {
    const file = join(PROJECT, 'node/packaging', `${script}.ts`)
    const { status, stdout, stderr } = spawnSync(process.execPath, [file, ...args], {
      env: this.#env,
      encoding: 'utf8',
      maxBuffer: 64 * 1024 ** 2,
    })
    return { code: status, out: stderr.slice(-4_000) + stdout.slice(-4_000) }
  }

  /** Adds packages to the repository. @returns What the script has printed. */
  publish(...packages: string[]): string {
    const { code, out } = this.run(
      'repository',
      '--key',
      KEY,
      '--url',
      this.url,
      '--to',
      'repository',
      ...packages,
    )
    if (code !== 0) throw new Error(out)
    return out
  }

  /** @param prefix The command that enters the network namespace of the server. */
  async serve(prefix: readonly string[] = []): Promise<void> {
    const busybox = ['--pdeathsig', 'KILL', ...prefix, 'busybox']
    const server = ['httpd', '-f', '-p', new URL(this.url).host, '-h', this.repository]
    this.#server = spawn('setpriv', [...busybox, ...server], { stdio: 'ignore' })
    const download = ['wget', '-qO-', `${this.url}godwit.asc`]
    await until('the web server', () => spawnSync('setpriv', [...busybox, ...download]).status === 0)
  }

  close(): void {
    this.#server?.kill('SIGKILL')
    spawnSync('gpgconf', ['--kill', 'all'], { env: this.#env })
    rmSync(this.folder, { recursive: true, force: true })
  }
}
