/**
 * The images that one `vm import` makes. Invariant: they keep their names only if the VM is created.
 *
 * A command that is killed, or whose terminal closes, cannot remove them. So a detached shell, the guard, waits for
 * this process to end, and then removes the images of the jobs that it was given.
 */
import { spawn } from 'node:child_process'
import type { Writable } from 'node:stream'
import { DEFAULT_PROJECT } from '../../state/access/projects.ts'
import { START_MS } from '../commands/job.ts'
import { envelopeOf, Refused } from '../failures.ts'
import { exitOf, follow } from '../waits/job.ts'
import { readByPeer } from '../named-files.ts'
import type { Session } from '../session.ts'
import { Wait } from '../waits/wait.ts'

/**
 * The script of the detached shell that removes the new images if this command is killed. Each line of its input has a
 * job's id and the name of that job's image. It removes the name only if the job has succeeded, because another command
 * may have taken the name otherwise.
 */
export const GUARD = `lines=$(cat); case $lines in ''|*dismissed) exit ;; esac
echo "$lines" | while read -r job name; do
  { "$@" job cancel "$job"; "$@" job watch "$job" && "$@" image rm "$name" --yes; } </dev/null
done`

/** How long to wait for a killed peer to start again. */
const RESTART_MS = 60_000

type Owner = { readonly project?: string | undefined }

/**
 * Imports a disk as a private image of the VM's project. Falls back to a shared image if the peer is too old, as when
 * it was not restarted after an upgrade.
 */
export const ofProject = <T>(vm: Owner, start: (project?: string) => Promise<T>): Promise<T> =>
  start(vm.project ?? DEFAULT_PROJECT).catch((error: unknown) => {
    if (!envelopeOf(error, '').message.includes('image.import with project')) throw error
    return start()
  })

export class NewImages {
  readonly #session: Session
  readonly #names: string[] = []
  readonly #guard: Writable
  #job: string | undefined

  constructor(session: Session) {
    const { flags, io } = session
    const words = ['config', 'data-dir', 'socket'].flatMap((name) =>
      typeof flags[name] === 'string' ? `--${name}=${flags[name]}` : [],
    )
    const guard = spawn('sh', ['-c', GUARD, 'sh', ...process.argv.slice(0, 2), ...words], {
      cwd: io.cwd,
      env: { ...io.env, GODWIT_SIGN_WITH: session.text('signWith') ?? io.env['GODWIT_SIGN_WITH'] },
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    })
    guard.on('error', () => {}).unref()
    this.#session = session
    this.#guard = guard.stdin.on('error', () => {})
  }

  /**
   * Imports `file` as the image `name`, and registers the image for cleanup.
   * @param terms Further parameters of `image.import`.
   * @returns The exit status, which is not 0 after Ctrl-C.
   */
  add(name: string, file: string, terms: object, vm: Owner): Promise<number> {
    return readByPeer(this.#session, file, async (path) => {
      const { job } = await ofProject(vm, (project) =>
        this.#session.get('image.import', { ...terms, name, path, project }, START_MS),
      )
      this.#job = job
      this.#guard.write(`${job} ${name}\n`)
      // The name is recorded before the job ends, because a job whose peer crashes may already have named its image.
      this.#names.push(name)
      try {
        const end = await follow(this.#session, job, { needsCommand: true })
        this.#job = undefined
        return exitOf(end)
      } catch (error) {
        const envelope = envelopeOf(error, '')
        // The image with this name belongs to another command, so the cleanup must not remove it.
        if (envelope.code === 'NAME_TAKEN') this.#names.pop()
        throw envelope.next.includes(name)
          ? new Refused({ ...envelope, next: 'the same command again' })
          : error
      }
    })
  }

  async end(isCreated: boolean): Promise<void> {
    // After a timeout the import job is still running, so it is cancelled.
    if (this.#job !== undefined)
      await this.#session.get('job.cancel', { name: this.#job }, START_MS).catch(() => {})
    if (!isCreated) await this.#removeAll()
    await new Promise((done) => this.#guard.end('dismissed\n', () => done(undefined)))
  }

  async #removeAll(): Promise<void> {
    const wait = new Wait(this.#session, RESTART_MS)
    while ((await this.#remove()).length > 0) if (!(await wait.pause())) break
    // The new images are removed once more, because a peer that has just restarted may not have known the newest
    // image's name yet.
    const left = await this.#remove()
    if (left.length > 0) this.#session.warn([`images may be left: godwit image rm ${left.join(' ')}`])
  }

  /**
   * Removes the new images.
   * @returns The names of the images that could not be removed.
   */
  async #remove(): Promise<string[]> {
    const ends = await Promise.allSettled(
      this.#names.map((name) => this.#session.get('image.remove', { name }, START_MS)),
    )
    return this.#names.filter(
      (_, at) => ends[at]?.status === 'rejected' && envelopeOf(ends[at].reason, '').code !== 'NOT_FOUND',
    )
  }
}
