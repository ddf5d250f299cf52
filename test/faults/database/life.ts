/**
 * The main job on real input. Hosts run the Debian package with its shipped settings, and a client commits rows all the while:
 *
 *   PostgreSQL moves warm to a shop ──▶ it writes 1 GiB ──▶ its QEMU is killed ──▶ it moves live to the office and back
 *     ──▶ it is armed ──▶ its host loses power ──▶ every row is compared
 *
 * The run fails unless the VM's host has merged its disk before the live moves, and both it and the standby have merged theirs before the
 * power cut. The moves cross 500 Mbit/s and 20 ms, and rows have to be committed during each live move. It needs root, `psql`, room in the
 * temporary folder for the disks of three hosts, and `debootstrap` to build the guest's image once.
 */
import { join } from 'node:path'
import { readRecord } from '../../../node/drivers/qemu/disks/folder/records.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { guestsOn } from '../../e2e/guests.ts'
import { must, names, until } from '../../e2e/support.ts'
import { serverImage } from '../../guest/server-image.ts'
import { refuse } from '../chain/chain.ts'
import { type Host, Hosts } from '../chain/hosts.ts'
import { keepLogs } from '../kept-logs.ts'
import { Writer } from './writer.ts'

const MIB = 1024 ** 2
const VM = 'db'
const LINK = { rateMbit: 500, rttMs: 20 }
/** For a command or a wait. The guest is emulated, and the machine may be busy. */
const STEP_MS = 30 * 60_000
/** PostgreSQL writes each row twice, so this is more than the twentieth of the disk's data at which a merge begins. */
const ARMED_MIB = 96

/** The disk has 4 GiB, so the write-ahead log is kept small. */
const USER_DATA = `#!/bin/sh
systemctl disable --now ledger
echo "listen_addresses = '*'" >>/etc/postgresql/15/main/postgresql.conf
echo 'max_wal_size = 256MB' >>/etc/postgresql/15/main/postgresql.conf
echo 'host all all all trust' >>/etc/postgresql/15/main/pg_hba.conf
sync
systemctl restart postgresql
`
const SPEC = {
  name: VM,
  memoryMiB: 512,
  disks: [{ image: 'debian' }],
  nics: [{ kind: 'user', forwards: ['5432:5432'] }],
  cloudInit: { userData: USER_DATA },
}

type Order = { readonly count: number; readonly packageFile: string | undefined }
type Print = (line: string) => void

/** @param order Its `count` is the MiB that the database writes before it moves. @returns Whether everything held. */
export async function liveDatabase({ count: mib, packageFile }: Order, print: Print): Promise<boolean> {
  const image = await serverImage()
  const hosts = await Hosts.open()
  let life: Life | undefined
  try {
    await hosts.lab.set(LINK)
    await hosts.form(packageFile, ['office', 'harbour'])
    life = new Life(hosts)
    for (const [name, step] of life.steps(image, mib)) {
      const startMs = Date.now()
      const result = await step()
      refuse([...hosts.crashes(), ...hosts.bugs()])
      print(`ok     ${name}: ${result}  (${Math.round((Date.now() - startMs) / 1_000)} s)`)
    }
    return true
  } catch (error) {
    print(`FAILED ${(error as Error).message}\n       logs: ${keepLogs(hosts.mesh)}`)
    return false
  } finally {
    life?.writer.close()
    await hosts.close()
  }
}

class Life {
  readonly writer: Writer
  readonly #hosts: Hosts
  readonly #office: Host
  readonly #home: Host
  readonly #standby: Host

  constructor(hosts: Hosts) {
    this.#hosts = hosts
    ;[this.#office, this.#home, this.#standby] = hosts.all as [Host, Host, Host]
    this.writer = new Writer(
      new Map(hosts.all.map(({ name, port, site }) => [name, hosts.lab.exec(site, String(port))])),
    )
  }

  /** Each step returns what it has seen, or throws. */
  steps(image: string, mib: number): [name: string, step: () => Promise<string>][] {
    return [
      ['the server boots', () => this.#boot(image)],
      ['it moves warm to the shop', () => this.#moveWarm()],
      [`it writes ${mib} MiB`, () => this.#write(mib, [this.#home])],
      ['its QEMU is killed', () => this.#killGuest()],
      ['it moves live to the office', () => this.#move(this.#home, this.#office)],
      ['it moves live back', () => this.#move(this.#office, this.#home)],
      ['it is armed', () => this.#arm()],
      [`it writes ${ARMED_MIB} MiB more`, () => this.#write(ARMED_MIB, [this.#home, this.#standby])],
      ['its host loses power', () => this.#cutPower()],
      ['it has every committed row', () => this.#compare()],
    ]
  }

  async #boot(image: string): Promise<string> {
    await this.#type(this.#office, 'site witness harbour office-1')
    await this.#type(this.#office, `image import debian ${image}`)
    await this.#type(this.#office, 'vm create -f -', JSON.stringify(SPEC))
    void this.writer.run()
    await this.#untilCommitAt(this.#office)
    return `on ${this.#office.name}, with the package ${this.#hosts.version}`
  }

  async #moveWarm(): Promise<string> {
    const { name, site } = this.#home
    await this.#type(this.#office, `vm move ${VM} --to ${site}/${name} --mode warm --yes`)
    await this.#untilCommitAt(this.#home)
    return this.#compare()
  }

  async #killGuest(): Promise<string> {
    const boot = this.writer.newest?.boot
    for (const pid of await guestsOn(this.#home.peer)) process.kill(pid, 'SIGKILL')
    await this.#until('a commit after a new boot', () => this.writer.newest?.boot !== boot)
    return this.#compare()
  }

  /** @param merging The hosts that have to finish a merge which they had not begun before. */
  async #write(mib: number, merging: readonly Host[]): Promise<string> {
    const { writer } = this
    const before = await Promise.all(merging.map(mergesOn))
    writer.wantedBytes = writer.bytes + mib * MIB
    await this.#until(`${mib} MiB to be committed`, () => writer.bytes >= writer.wantedBytes)
    const merges: string[] = []
    for (const [index, host] of merging.entries()) {
      const count = async (): Promise<number> => (await mergesOn(host)).ended - (before[index]?.begun ?? 0)
      await this.#until(`a merge on ${host.name}`, async () => (await count()) > 0)
      merges.push(`${await count()} on ${host.name}`)
    }
    return `merges: ${merges.join(', ')}`
  }

  async #move(from: Host, to: Host): Promise<string> {
    const { writer } = this
    const boot = writer.newest?.boot
    const rows = writer.committed.size
    await this.#type(from, `vm move ${VM} --to ${to.site}/${to.name} --mode live --yes`)
    const meanwhile = writer.committed.size - rows
    await this.#untilCommitAt(to)
    if (writer.newest?.boot !== boot) throw new Error(`the guest has rebooted on its way to ${to.name}`)
    if (meanwhile === 0) throw new Error(`no row was committed during the move to ${to.name}`)
    return `${meanwhile} rows were committed meanwhile`
  }

  async #arm(): Promise<string> {
    await this.#type(this.#home, `vm protect ${VM} --rpo 0 --failover automatic`)
    await this.#untilArmed()
    return `its standby is ${this.#standby.name}`
  }

  /** The power goes while large rows are being written. */
  async #cutPower(): Promise<string> {
    const { writer } = this
    await this.#untilArmed()
    const { bytes } = writer
    writer.wantedBytes = Infinity
    await this.#until('large rows to be committed', () => writer.bytes > bytes + MIB)
    const cut = this.#hosts.cutPower(this.#home)
    writer.wantedBytes = 0
    await cut
    await this.#untilCommitAt(this.#standby)
    return `${this.#standby.name} has taken it over by itself`
  }

  async #compare(): Promise<string> {
    const { bytes, committed } = this.writer
    const rows = committed.size
    const comparing = this.writer.compare()
    let isAnswered = false
    void comparing.catch(() => {}).then(() => (isAnswered = true))
    await this.#until('the checksums of all rows', () => isAnswered)
    const { changed, missing } = await comparing
    if (missing.length + changed.length > 0)
      throw new Error(
        `of ${rows} committed rows, these are missing: [${missing.join()}], and these differ: [${changed.join()}]`,
      )
    return `${rows} rows with ${Math.floor(bytes / MIB)} MiB have their checksums`
  }

  #untilArmed(): Promise<void> {
    return this.#until(`${VM} to be armed`, async () => {
      const listed = await this.#hosts.mesh.try<VmView[]>(this.#home.peer, 'vm.list')
      return listed.ok && listed.value.some(({ copy, name }) => name === VM && copy?.state === 'armed')
    })
  }

  #untilCommitAt({ name }: Host): Promise<void> {
    return this.#until(`a commit on ${name}`, () => this.writer.newest?.host === name)
  }

  async #until(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
    const holdsWithoutCrash = (): Promise<boolean> | boolean => (refuse(this.#hosts.crashes()), holds())
    await until(what, holdsWithoutCrash, STEP_MS).catch((error: Error) => {
      throw new Error(`${error.message}\n       the client's last error: ${this.writer.lastError}`)
    })
  }

  async #type({ peer }: Host, line: string, input = ''): Promise<void> {
    must(await this.#hosts.mesh.godwit(peer, line.split(' '), { limitMs: STEP_MS, input }))
  }
}

/** How many merges have begun and ended on a host, by the records of its only VM or synchronous copy. */
async function mergesOn({ peer }: Host): Promise<{ readonly begun: number; readonly ended: number }> {
  const [folder] = ['vms', 'copies']
    .map((kind) => join(peer.folder, 'disks', kind))
    .flatMap((parent) => names(parent).map((name) => join(parent, name)))
  const layers = folder === undefined ? undefined : (await readRecord(folder))?.disks[0]?.layers
  if (layers === undefined) return { begun: 0, ended: 0 }
  return { begun: layers.number, ended: layers.state === 'merged' ? layers.number : layers.number - 1 }
}
