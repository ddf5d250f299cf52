/** The demo's part about networks: a Linux guest moves to the other site, and a client's connection to it lasts. */
import type { JobView } from '../../node/rpc/views.ts'
import { until } from '../e2e/support.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { smallImage } from '../guest/server-image.ts'
import { type Echoed, openEchoes } from './echoes.ts'
import type { Lab } from './lab.ts'
import type { Machine } from './machine.ts'

/** Types a command at harbour/quay. @returns Its standard output. */
type Godwit = (...args: string[]) => Promise<string>
type Report = (text: string) => void

const PORT = 7007

/** Must come before the peers start, which get another QEMU. @returns The guest's disk, if this machine can show the part. */
export async function prepareServer({ link, why }: Lab, report: Report): Promise<string | undefined> {
  try {
    if (link === 'loopback') throw new Error(why)
    if (process.arch !== 'x64') throw new Error('its guest is for x86-64')
    report("preparing a small Linux and QEMU 10; the first run downloads them from Debian's mirror")
    const image = await smallImage()
    useQemu10()
    return image
  } catch (error) {
    report(`the part about networks is left out: ${(error as Error).message.trim().split('\n').at(-1)}`)
    return undefined
  }
}

/** It boots while the demo goes on. */
export async function startServer(godwit: Godwit, image: string, report: Report): Promise<void> {
  await godwit('network', 'create', 'shop', '--subnet', '10.77.0.0/16')
  await godwit('image', 'import', 'linux', image)
  await godwit('vm', 'create', 'echo', '--image', 'linux', '--memory', '128MiB', '--nic', 'shop')
  await godwit('network', 'publish', 'shop', 'echo:7', '--port', String(PORT))
  await godwit('network', 'publish', 'shop', 'echo:7/udp', '--port', String(PORT))
  report(`VM echo, a Linux server, boots on the network shop; port ${PORT} of quay leads to it`)
}

export async function moveServer(
  godwit: Godwit,
  client: Machine,
  quay: string,
  report: Report,
): Promise<Echoed & { standstillMs: number | null }> {
  await until('Linux to boot', async () =>
    (await godwit('vm', 'logs', 'echo')).includes('small-linux: ready'),
  )
  const echoes = await openEchoes(client, quay, PORT)
  report('a client at harbour talks to echo 100 times a second; echo moves to hill, which has another LAN')
  const moved = await godwit('vm', 'move', 'echo', '--to', 'hill', '--mode', 'live', '-o', 'json')
  const { standstillMs } = (JSON.parse(moved) as { item: JobView }).item
  const echoed = await echoes.take()
  echoes.close()
  report(
    `the TCP connection survived the move: silent for ${echoed.silenceMs} ms, with a downtime of ${standstillMs} ms; ` +
      `${echoed.lost} of ${echoed.sent} datagrams lost`,
  )
  return { ...echoed, standstillMs }
}
