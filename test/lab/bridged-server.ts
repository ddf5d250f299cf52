/**
 * A Debian server with PostgreSQL, and two sites with a slow link. Its guests are in one network, as with a VPN that carries Ethernet:
 *
 *   client, 192.168.77.1 ── br0 at crane ──────── lan at mast          the server is 192.168.77.10 on either bridge
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { itemOf, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { serverImage } from '../guest/server-image.ts'
import { type Lab, openLab } from './lab.ts'
import { run } from './namespaces.ts'
import { Client } from './database-client.ts'

export const VM = 'db'
export const BRIDGES: Readonly<Record<string, string>> = { crane: 'br0', mast: 'lan' }
const LINK = { rateMbit: 20, rttMs: 80 }
/** While the image crosses. */
const PREPARING_MBIT = 500
export const SERVER = '192.168.77.10'
/** Under TCG, and to import the image. */
const BOOT_MS = 15 * 60_000

const USER_DATA = `#!/bin/sh
systemctl disable --now ledger
echo "listen_addresses = '*'" >>/etc/postgresql/15/main/postgresql.conf
echo 'host all all 192.168.77.0/24 trust' >>/etc/postgresql/15/main/pg_hba.conf
sync # A point without a freeze has only what was flushed.
systemctl restart postgresql
`

export type Scene = {
  readonly mesh: Mesh
  readonly lab: Lab
  readonly id: string
  readonly client: Client
  close(): Promise<void>
}

export async function openScene(): Promise<Scene> {
  const image = await serverImage()
  const sites = Object.keys(BRIDGES).map((name) => ({ name, peers: [name] }))
  const lab = await openLab({ sites, ...LINK, rateMbit: PREPARING_MBIT })
  const mesh = new Mesh()
  let client: Client | undefined
  const close = async (): Promise<void> => {
    client?.close()
    await mesh.close(() => lab.close())
  }
  try {
    if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
    await joinBridges(lab)
    for (const { name } of sites) {
      const place = {
        prefix: [...lab.exec(name, name), ...allowingBridges(mesh)],
        address: lab.address(name, name),
      }
      await mesh.peer(name, `at-${name}`, { driver: 'tcg', memoryMiB: 2_048, ...place })
    }
    const [crane, mast] = mesh.peers as [Peer, Peer]
    await mesh.form(crane, mast)
    const slow = { limitMs: BOOT_MS }
    must(await mesh.godwit(crane, ['image', 'import', 'debian', image], slow))
    must(await mesh.godwit(mast, ['image', 'pull', 'at-crane/debian'], slow))
    const nics = [{ kind: 'bridge', bridge: BRIDGES['crane'], address: `${SERVER}/24` }]
    const spec = {
      name: VM,
      memoryMiB: 512,
      disks: [{ image: 'debian' }],
      nics,
      cloudInit: { userData: USER_DATA },
    }
    const created = await mesh.godwit(crane, ['vm', 'create', '-f', '-', '-o', 'json'], {
      input: JSON.stringify(spec),
    })
    const { id } = itemOf<{ id: string }>(must(created))
    const connects = async (): Promise<boolean> => {
      client = new Client(lab.exec('crane', 'crane'), SERVER)
      return (await client.ask('select 1')) === '1'
    }
    await until('the database', connects, BOOT_MS)
    await lab.set(LINK)
    // It would remember how fast the image came.
    await mesh.end(mast, 'SIGTERM')
    await mesh.up(mast)
    return { mesh, lab, id, client: client as Client, close }
  } catch (error) {
    await close()
    throw error
  }
}

async function joinBridges(lab: Lab): Promise<void> {
  const at = (name: string, line: string): string => `${lab.exec(name, name).join(' ')} ip ${line}`
  await run([
    at('crane', `link add office type veth peer name office netns ${lab.exec('mast', 'mast').at(-1)}`),
    ...Object.entries(BRIDGES).flatMap(([name, bridge], index) => [
      // Else a bridge takes the lowest address of its ports, which changes when a guest comes or goes.
      at(name, `link add ${bridge} address 02:00:00:00:77:0${index} type bridge`),
      at(name, `link set office master ${bridge} up`),
      at(name, `link set ${bridge} up`),
    ]),
    at('crane', `address add 192.168.77.1/24 dev ${BRIDGES['crane']}`),
  ])
}

/** A prefix of commands: they see a list that allows all bridges, in the mount namespace that `ip netns exec` makes for them. */
export function allowingBridges({ folder }: Mesh): string[] {
  const etc = join(folder, 'etc')
  mkdirSync(join(etc, 'qemu'), { recursive: true })
  writeFileSync(join(etc, 'qemu', 'bridge.conf'), 'allow all\n')
  return ['sh', '-c', `mount -t overlay -o lowerdir=${etc}:/etc overlay /etc && exec "$@"`, 'sh']
}
