/**
 * PostgreSQL in a container, from a registry on loopback, while a client writes rows. It is updated, snapshotted and moved to another site;
 * with `isolation: vm` it moves live and fails over. No acknowledged row may be missing. It needs root and `psql`.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { VmView } from '../../../node/rpc/views.ts'
import { itemOf, killGuests, until } from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { Client } from '../../lab/database-client.ts'
import { databaseImage } from '../../lab/container-images.ts'
import type { Machine } from '../../lab/machine.ts'
import { openSites, type Sites, SUBNET } from '../../lab/sites.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { openRegistry } from '../../lab/registry.ts'

/** Several boots under TCG. */
const TEST_MS = 900_000
/** Between two rows, and between two attempts to connect. */
const PAUSE_MS = { row: 50, connection: 1_000 }
/** Without it a client whose server has died before it answered waits for two hours. */
const KEEPALIVE = 'keepalives_idle=5 keepalives_interval=5 keepalives_count=100'

/** Inserts numbered rows, and connects again when it must. */
class Writer {
  readonly acknowledged: number[] = []
  connections = 0
  #client: Client | undefined
  #isClosed = false

  async run({ prefix }: Machine, address: string): Promise<void> {
    for (let number = 1; !this.#isClosed; number++) {
      const client = (this.#client = new Client(prefix, address, KEEPALIVE))
      this.connections++
      await client.ask('create table if not exists sales (number int primary key); select 1')
      while ((await client.ask(`insert into sales values (${number}) returning number`)) !== undefined) {
        this.acknowledged.push(number++)
        await sleep(PAUSE_MS.row)
      }
      await sleep(PAUSE_MS.connection)
    }
  }

  /** The acknowledged rows that the database lacks, once it takes rows again. */
  async missing(): Promise<number[]> {
    const before = [...this.acknowledged]
    await until('more rows', () => this.acknowledged.length >= before.length + 20)
    const found = new Set(
      (await this.#client?.ask(`select string_agg(number::text, ' ') from sales`))?.split(' '),
    )
    return before.filter((number) => !found.has(String(number)))
  }

  close(): void {
    this.#isClosed = true
    this.#client?.close()
  }
}

let sites: Sites
let registry: Awaited<ReturnType<typeof openRegistry>>
const writer = new Writer()
const typed = async (line: string): Promise<string> => (await sites.godwit('tower', line)).out.trim()
const shown = async (): Promise<{ vm: VmView; networks: { address: string }[] }> =>
  itemOf(await sites.godwit('tower', 'vm show db -o json'))

async function lostNothing(t: ExecutionContext): Promise<void> {
  t.deepEqual(await writer.missing(), [])
  t.log(`${writer.acknowledged.length} rows`)
}

async function importVersion(version: 1 | 2): Promise<void> {
  const source = await registry.push(await databaseImage(version), `postgres:${version}`)
  await typed(`image import pg${version} ${source} --insecure --authfile ${registry.authFile}`)
}

test.before(async (t) => {
  t.timeout(TEST_MS)
  useOwnGroups()
  sites = await openSites({ hosts: { town: ['tower', 'hall', 'gate'], hill: [] } })
  registry = await openRegistry(join(sites.mesh.folder, 'registry'), undefined, sites.machine('tower').prefix)
  await typed(`network create shop --subnet ${SUBNET}`)
})
test.afterEach.always(async (t) => {
  if (!t.passed) t.log(`logs: ${keepLogs(sites.mesh)}`, await typed('vm show db'), await typed('vm logs db'))
})
test.after.always(() => {
  writer.close()
  return sites.close()
})

test.serial('it runs from the registry', async (t) => {
  t.timeout(TEST_MS)
  await importVersion(1)
  await typed(
    'run db --image pg1 --host hall --memory 256MiB --volume data:/var/lib/postgresql/data --nic shop',
  )
  void writer.run(await sites.routeLan('tower', 'shop'), (await shown()).networks[0]?.address ?? '')
  await lostNothing(t)
})

test.serial('it is updated', async (t) => {
  t.timeout(TEST_MS)
  await importVersion(2)
  await typed('vm set db --image pg2')
  await typed('vm restart db')
  await lostNothing(t)
  t.is(await typed('vm exec db -- cat /version'), '2')
})

test.serial('its snapshot has every row that was acknowledged before', async (t) => {
  t.timeout(TEST_MS)
  const before = [...writer.acknowledged]
  const { connections } = writer
  await typed('vm snapshot create db noon')
  await typed('vm restore db --point noon --as past')
  let rows: number[] = []
  await until('the copy to answer', async () => {
    const { code, out } = await sites.inGuest('past', 'psql -U postgres -tAc "table sales"')
    rows = out.split('\n').map(Number)
    return code === 0
  })
  t.deepEqual(new Set(before).difference(new Set(rows)), new Set())
  await typed('vm stop past')
  await lostNothing(t)
  t.is(writer.connections, connections)
})

test.serial('it moves to another site', async (t) => {
  t.timeout(TEST_MS)
  await typed('vm move db --to quay --yes')
  await lostNothing(t)
  t.is((await shown()).vm.site, 'harbour')
})

test.serial('it becomes a small VM', async (t) => {
  t.timeout(TEST_MS)
  await sites.makeKernel('quay')
  await typed('vm set harbour/db --isolation vm')
  await typed('vm restart harbour/db')
  await lostNothing(t)
  t.regex(await typed('vm exec harbour/db -- uname -r'), /cloud/)
})

test.serial('it moves live to a site that has no kernel, and the connection lasts', async (t) => {
  t.timeout(TEST_MS)
  const { connections } = writer
  t.log(await typed('vm move db --to hall --mode live'))
  await lostNothing(t)
  t.deepEqual([(await shown()).vm.site, writer.connections], ['town', connections])
})

test.serial('it fails over when its host dies', async (t) => {
  t.timeout(TEST_MS)
  await typed('vm protect db --rpo 0')
  await typed('vm set db --failover automatic')
  await until('it to be armed', async () => (await shown()).vm.copy?.state === 'armed')
  await lostNothing(t)
  const host = sites.peer('hall')
  await sites.mesh.kill(host)
  await killGuests(host)
  await lostNothing(t)
  t.notRegex((await shown()).vm.host, /hall/)
})
