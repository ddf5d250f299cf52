/**
 * `network join`: prints a WireGuard configuration for a laptop. The private key is generated here, and is written only
 * to standard output.
 */
import { randomBytes } from 'node:crypto'
import { isIPv6 } from 'node:net'
import { publicKeyOf } from '../vm/user-data/envelope.ts'
import { usage } from './failures.ts'
import { reportChange } from './network-changes.ts'
import { portOf } from '../vm/traffic.ts'
import type { Session } from './session.ts'

export async function joinLaptop(session: Session): Promise<number> {
  const typed = session.text('endpoint')
  const dryRun = session.has('dryRun')
  if (typed !== undefined && session.text('host') === undefined)
    usage('--endpoint needs --host, whose address it is')
  if (['csv', 'name'].includes(session.output.format))
    usage(`-o ${session.output.format} would lose the file: use json or yaml`)
  const given = typed === undefined ? undefined : parseEndpoint(typed)
  if (!dryRun) session.io.keepPrivate?.('out')
  const own = session.io.newKey?.() ?? randomBytes(32)
  const [privateKey, key] = [own, publicKeyOf(own)].map((each) => each.toString('base64'))
  const joined = await session.get('network.join', {
    name: session.word('network'),
    laptop: session.words['laptop'],
    host: session.text('host'),
    key,
    dryRun,
  })
  const { host = joined.hostAddress, port = joined.port } = given ?? {}
  const endpoint = `${isIPv6(host) ? `[${host}]` : host}:${port}`
  const file = `# To end this access: godwit network leave ${joined.network} ${joined.laptop}
[Interface]
PrivateKey = ${privateKey}
Address = ${joined.address}/32
DNS = ${joined.dns}, internal
MTU = ${joined.mtu}

[Peer]
PublicKey = ${joined.hostKey}
Endpoint = ${endpoint}
AllowedIPs = ${joined.subnet}
PersistentKeepalive = 25
`
  if (dryRun || !session.isText)
    await session.showItem('network-laptop', { ...joined, endpoint, ...(!dryRun && { file }) })
  else {
    session.io.out(file)
    session.note(`${joined.change}, UDP port ${joined.port}; this file has the only copy of its key`)
    session.note(`next, on the laptop: wg-quick up ./${joined.network.slice(0, 15)}.conf`)
  }
  if (given === undefined && !joined.isPublic)
    session.note(
      `${host} is no public address: from outside, forward UDP port ${port} to it, and change Endpoint`,
    )
  return reportChange(session, joined)
}

function parseEndpoint(text: string): { host: string; port?: number } {
  if (isIPv6(text)) return { host: text }
  const [, ipv6, name = '', port] =
    /^(?:\[([\da-f:]+)\]|([\w.-]+))(?::(\d+))?$/i.exec(text) ??
    usage(`--endpoint ${text}: write a name or an address, with or without :PORT`)
  return { host: ipv6 ?? name, ...(port !== undefined && { port: portOf(port) }) }
}
