/** Loads, reads and watches a peer's nftables table for the host's loopback (loopback-ruleset.ts). */
import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { z } from 'zod'
import { startProgram } from '../../../storage/files/workers/subprocess.ts'
import { ENVIRONMENT, pathOf, run } from '../network/linux/programs.ts'
import { loopbackTable, noLoopbackTable } from './loopback-ruleset.ts'

const NAME = 'godwit-loopback'
const PACKAGE_DATA = '/var/lib/godwit'
const VERSIONS = '/usr/lib/godwit-versions'

/**
 * A release without this table would neither remove it nor keep it up to date, so systemd removes it before it starts
 * such a release. The file is not part of the package, because a rollback replaces those. Like the table, it lasts
 * until the host reboots.
 */
const ROLLBACK_FILE = '/run/systemd/system/godwit.service.d/loopback.conf'
/** Every release that knows the table has this file. */
const SIGN_OF_RELEASE = `${VERSIONS}/current/node/drivers/qemu/nat-filter.pl`

const refusedElement = z.object({
  elem: z.object({
    val: z.object({ concat: z.tuple([z.coerce.number(), z.enum(['tcp', 'udp']), z.int()]) }),
  }),
})
const listing = z.object({
  nftables: z.array(
    z.object({
      table: z.object({ flags: z.unknown().optional() }).optional(),
      rule: z.object({ comment: z.string().optional() }).optional(),
      set: z.object({ elem: z.array(z.unknown()).optional() }).optional(),
    }),
  ),
})

type RefusedPort = readonly [group: number, protocol: string, port: number]
type Chains = Map<string, string[]>

export class LoopbackTable {
  readonly #name: string
  #monitor: { kill(): void } | undefined

  /** Each further peer of a machine has a table of its own. */
  constructor(dataDir: string) {
    this.#name = dataDir === PACKAGE_DATA ? NAME : `${NAME}-${hash('sha256', dataDir).slice(0, 8)}`
  }

  /**
   * Has the kernel check the table without loading it.
   * @param before A command prefix for nft.
   */
  async check(chains: Chains, before: readonly string[]): Promise<void> {
    await run('nft', ['--check', ...asArguments(loopbackTable(this.#name, chains, 'trial'))], '', before)
  }

  /** Loads the chains unless the table has them already. Returns the ports that the table has lately refused. */
  async ensure(chains: Chains): Promise<RefusedPort[]> {
    const stamp = hash('sha256', JSON.stringify([...chains])).slice(0, 12)
    const items = await run('nft', ['--json', 'list', 'table', 'inet', this.#name])
      .then((text) => listing.parse(JSON.parse(text)).nftables)
      .catch(() => [])
    const stamps = items.flatMap(({ rule }) => (rule === undefined ? [] : [rule.comment]))
    const isDormant = items.some(({ table }) => table?.flags !== undefined)
    const isWhole = stamps.length === [...chains.values()].flat().length
    if (isDormant || !isWhole || stamps.some((each) => each !== stamp)) {
      await run('nft', asArguments(loopbackTable(this.#name, chains, stamp)))
      await prepareRollback(this.#name).catch(() => {})
    }
    return items
      .flatMap(({ set }) => set?.elem ?? [])
      .map((element) => refusedElement.safeParse(element).data?.elem.val.concat)
      .filter((refused) => refused !== undefined)
  }

  async remove(): Promise<void> {
    this.unwatch()
    await run('nft', asArguments(noLoopbackTable(this.#name)))
  }

  /** Calls `onChange` whenever a program changes the table. Call it again from time to time, in case nft has ended. */
  watch(onChange: () => void): void {
    if (this.#monitor !== undefined) return
    const argv = [pathOf('setpriv'), '--pdeathsig', 'KILL', pathOf('nft'), 'monitor']
    const { child, ended } = startProgram(argv, { env: ENVIRONMENT })
    this.#monitor = child
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (line.includes(` inet ${this.#name}`) && !line.includes(' element ')) onChange()
    })
    void ended.then(() => {
      if (this.#monitor === child) this.#monitor = undefined
    })
  }

  unwatch(): void {
    this.#monitor?.kill()
    this.#monitor = undefined
  }
}

/** The commands are arguments and no file, so that a full disk cannot keep the table from coming back. */
const asArguments = (lines: readonly string[]): string[] => lines.map((line) => `${line}\n`)

async function prepareRollback(table: string): Promise<void> {
  const units = join(ROLLBACK_FILE, '../..')
  if (!process.execPath.startsWith(`${VERSIONS}/`) || !existsSync(units) || existsSync(ROLLBACK_FILE)) return
  await mkdir(dirname(ROLLBACK_FILE), { recursive: true })
  const step = `ExecStartPre=-/bin/sh -c 'test -e ${SIGN_OF_RELEASE} || nft delete table inet ${table}'`
  // Every rollback reloads the units, so systemd has read the file by then.
  await writeFile(ROLLBACK_FILE, `[Service]\n${step}\n`, { mode: 0o644 })
}
