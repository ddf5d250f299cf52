/** One path between two guests behind NATs: its first packet, and one TCP stream beside the bare line and Nebula. */
import { cpus } from 'node:os'
import { itemOf, must, until } from '../../e2e/support.ts'
import type { Output } from '../../lab/machine.ts'
import type { Sites } from '../../lab/sites.ts'
import { lower, type Options, type Row, row } from '../bench.ts'

const SHARES = { direct: { must: 0.85, aim: 0.9 }, relayed: { must: 0.65, aim: 0.75 }, mesh: {} }
type Path = keyof typeof SHARES
const PING_SECONDS = 0.05
const NEBULA = { tower: '10.88.0.1', quay: '10.88.0.2' }

export async function tunnel(sites: Sites, path: Path, { print, quick }: Options): Promise<Row[]> {
  await Promise.all([
    sites.createGuest('quay', 'one', '--nic shop'),
    sites.createGuest('mast', 'two', '--nic shop'),
  ])
  const address = await sites.addressOf('two')
  const inGuest = (line: string): Promise<Output> => sites.inGuest('one', line, 'quay')
  const onHost = (line: string): Promise<Output> => sites.machine('quay').sh(line)
  const rows = [lower(path, 'first_packet_s', await firstPacket(sites, address), 's', { must: 10, aim: 2 })]
  const isOnPath = async (): Promise<boolean> =>
    itemOf<{ path: string }>(await sites.godwit('quay', 'network check one two -o json')).path === path
  await until(`the path to be ${path}`, isOnPath)
  await sites.machine('tower').sh('iperf3 -s -D')
  const hasNebula = path === 'direct' && (await startNebula(sites))
  for (const rateMbit of path === 'direct' && !quick ? [10, 100] : [10]) {
    await sites.lab.set({ rateMbit })
    const bare = await stream(onHost, sites.lab.address('town', 'tower'), quick)
    const ours = await stream(inGuest, address, quick)
    const nebula = hasNebula ? await stream(onHost, NEBULA.tower, quick) : undefined
    print(
      `Mbit/s: bare ${bare.mbit.toFixed(2)}, ${path} ${ours.mbit.toFixed(2)}, Nebula ${nebula?.mbit.toFixed(2) ?? '-'}`,
    )
    const add = (name: string, metric: string, value: number | null, more = {}): void =>
      void rows.push(row({ case: name, metric, value, unit: 'ratio', better: 'higher', ...more }))
    const name = `${path}, ${rateMbit} Mbit/s`
    const theirs = `Nebula, ${rateMbit} Mbit/s`
    add(name, 'share_of_link', ours.mbit / bare.mbit, rateMbit === 10 ? SHARES[path] : {})
    rows.push(lower(name, 'cpu_s_per_mib', ours.cpuPerMiB, 's/MiB'))
    if (nebula !== undefined) {
      add(name, 'ratio_nebula', ours.mbit / nebula.mbit)
      add(theirs, 'share_of_link', nebula.mbit / bare.mbit)
      rows.push(lower(theirs, 'cpu_s_per_mib', nebula.cpuPerMiB, 's/MiB'))
    } else if (path === 'direct')
      add(name, 'ratio_nebula', null, { why: 'not installed: apt-get install nebula' })
  }
  if (!(await isOnPath())) throw new Error(`the path did not stay ${path}`)
  return rows
}

/** Seconds from the first ping to the first answer, between hosts that have had no tunnel. */
async function firstPacket(sites: Sites, address: string): Promise<number> {
  const ping = `ping -i ${PING_SECONDS} -w 30 ${address} | grep -m 1 'bytes from'`
  const [, number, ms] =
    /seq=(\d+).*time=([\d.]+)/.exec(must(await sites.inGuest('one', ping, 'quay')).out) ?? []
  return Number(number) * PING_SECONDS + Number(ms) / 1_000
}

/** As the receiver counts it, after the slow start. The CPU is that of the whole machine, with guests and links. */
async function stream(
  run: (line: string) => Promise<Output>,
  address: string,
  quick: boolean,
): Promise<{ mbit: number; cpuPerMiB: number }> {
  const [omitted, seconds] = quick ? [2, 3] : [4, 12]
  const before = busySeconds()
  const { code, err, out } = await run(`iperf3 -c ${address} -C cubic -O ${omitted} -t ${seconds} -J`)
  const bits = code === 0 ? (JSON.parse(out) as Report).end.sum_received?.bits_per_second : undefined
  if (bits === undefined) throw new Error(`iperf3 to ${address}: ${err}${out.slice(-300)}`)
  return {
    mbit: bits / 1e6,
    cpuPerMiB: (busySeconds() - before) / ((bits * (omitted + seconds)) / 8 / 2 ** 20),
  }
}

type Report = { end: { sum_received?: { bits_per_second: number } } }

const busySeconds = (): number =>
  cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0) / 1_000

/** From host to host, with its defaults. @returns Whether it is installed. */
async function startNebula(sites: Sites): Promise<boolean> {
  const inFolder = (host: string, line: string): Promise<Output> =>
    sites.machine(host).sh(`cd ${sites.mesh.folder}; ${line}`)
  if ((await inFolder('tower', 'nebula-cert ca -name lab')).code === 127) return false
  const any = [{ port: 'any', proto: 'any', host: 'any' }]
  for (const [host, address] of Object.entries(NEBULA)) {
    const config = JSON.stringify({
      pki: { ca: 'ca.crt', cert: `${host}.crt`, key: `${host}.key` },
      static_host_map: { [NEBULA.tower]: [`${sites.lab.address('town', 'tower')}:4242`] },
      listen: { host: '0.0.0.0', port: 4242 },
      firewall: { outbound: any, inbound: any },
    })
    await inFolder(
      host,
      `nebula-cert sign -name ${host} -ip ${address}/24; echo '${config}' >/run/nebula.yml
      nebula -config /run/nebula.yml >/dev/null 2>&1 &`,
    )
  }
  await until('Nebula', async () => (await inFolder('quay', `ping -c 1 -W 1 ${NEBULA.tower}`)).code === 0)
  return true
}
