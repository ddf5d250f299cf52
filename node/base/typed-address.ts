/** Reads the address of a peer as an operator types it. */
import { z } from 'zod'

const DEFAULT_PORT = 4710
const MULTIADDR = /^\/(?:ip[46]|dns[46]?)\/([^/]+)\/tcp\/(\d+)(?:\/p2p\/\w+)?$/
const HOST_AND_PORT = /^(?:\[([^\]]+)\]|([^:]+))(?::(\d+))?$/
/** A host name has a letter in its last label, so a mistyped IPv4 address is not taken for a name. */
const HOST_NAME = /^(?:[a-z0-9](?:[a-z0-9-]*[a-z0-9])?\.)*[a-z](?:[a-z0-9-]*[a-z0-9])?$/

/**
 * Returns the multiaddr for `192.0.2.7`, `office.example.com:4710`, `[2001:db8::7]:4710`, `https://office.example.com` or
 * a multiaddr, or undefined for any other text. `port` applies if the text has no port.
 */
export function multiaddrOf(typed: string, port = DEFAULT_PORT): string | undefined {
  const text = typed.trim()
  if (text.includes('://')) return webAddressOf(text)
  const [, inMultiaddr, portInMultiaddr] = MULTIADDR.exec(text) ?? []
  const [, inBrackets, plain, typedPort] = HOST_AND_PORT.exec(text) ?? []
  const host = (inMultiaddr ?? inBrackets ?? plain ?? text).toLowerCase().replace(/\.$/, '')
  const tcp = Number(portInMultiaddr ?? typedPort ?? port)
  if (tcp < 1 || tcp > 65_535) return undefined
  if (z.ipv4().safeParse(host).success) return `/ip4/${host}/tcp/${tcp}`
  if (z.ipv6().safeParse(host).success) return `/ip6/${host}/tcp/${tcp}`
  return HOST_NAME.test(host) && host.length <= 200 ? `/dns/${host}/tcp/${tcp}` : undefined
}

/** Returns the web address (protocols/web-addresses.ts) for `https://HOST[:PORT]`, or undefined for any other text. */
export function webAddressOf(url: string): string | undefined {
  const [, hostAndPort] = /^(?:https|wss):\/\/([^/]+)\/?$/i.exec(url.trim()) ?? []
  const address = hostAndPort && multiaddrOf(hostAndPort, 443)
  return address ? `${address}/tls/ws` : undefined
}

/** Returns the TCP port of the first direct address among these multiaddrs. */
export function portIn(addresses: readonly string[]): number | undefined {
  const [port] = addresses.flatMap((address) => MULTIADDR.exec(address)?.[2] ?? [])
  return port === undefined ? undefined : Number(port)
}
