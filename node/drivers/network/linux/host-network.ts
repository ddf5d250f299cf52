/** Reads and changes the host's own network settings for the routers. */
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { textOf } from '../../../base/files.ts'
import { hostBridges } from '../bridges.ts'
import { forwardingRuleset } from '../render/host-ruleset.ts'
import { noTable } from '../render/nftables.ts'
import { VETH } from '../render/wiring.ts'
import { replaceFile } from './dnsmasq.ts'
import type { Namespace } from './namespace.ts'
import { run } from './programs.ts'

const SYSCTLS = '/proc/sys/net'
/**
 * Matches the bridges of Docker, Podman, libvirt, LXC and Incus. Those programs may start after the peer, and would
 * have turned forwarding on themselves.
 */
const MANAGED = /^((docker|podman|cni-podman|cni|virbr|lxcbr|lxdbr|incusbr)\d+|br-[0-9a-f]{12})$/
export const FORWARDING_TABLE = 'godwit-forwarding'

/** Matches the network devices of Godwit's guests and routers. */
const OWN = /^(gw[a-z]|tap\d)/

const keyOf = (device: string): string => `ipv4/conf/${device}/forwarding`
const sysctlOf = (key: string): string => textOf(`${SYSCTLS}/${key}`, 'utf8').trim()

/** Sets a sysctl below /proc/sys/net. It does nothing if the kernel lacks the key. */
export function setSysctl(key: string, value: string): void {
  if (![value, ''].includes(sysctlOf(key))) writeFileSync(`${SYSCTLS}/${key}`, value)
}

export const hostDevices = (): string[] => readdirSync(`${SYSCTLS}/ipv4/conf`)

export const managedDevices = (): string[] => hostDevices().filter((name) => MANAGED.test(name))

/** Returns the ports on which programs of the host listen, except on loopback addresses. */
export function servedPorts(protocol: 'tcp' | 'udp'): Set<number> {
  const sockets = ['', '6'].map((family) => textOf(`/proc/net/${protocol}${family}`, 'utf8')).join('')
  const listening = sockets.matchAll(
    protocol === 'tcp' ? /: (\w+):(\w{4}) 0+:0000 0A/g : /: (\w+):(\w{4}) 0+:0000 07/g,
  )
  const isLoopback = (address: string): boolean => /^(\w{6}7F|0{25}10{6})$/.test(address)
  return new Set(
    listening.flatMap(([, address = '', port = '']) =>
      isLoopback(address) ? [] : [Number.parseInt(port, 16)],
    ),
  )
}

export const hostBatch = (lines: readonly string[]): Promise<string> =>
  run('ip', ['-batch', '-'], `${lines.join('\n')}\n`)

/**
 * Loads an nftables ruleset from a file. Standard input is not used, because some versions of nft open /dev/stdin,
 * which fails for a socket.
 */
export async function loadRuleset(file: string, text: string, inside?: Namespace): Promise<void> {
  writeFileSync(file, text, { mode: 0o600 })
  await run('nft', ['-f', file], '', inside?.enter)
}

/** Turns ip_forward on for the routers alone, and off again. A host that has it on is left as it is. */
export class Forwarding {
  /**
   * The file with the sysctl values that the kernel overwrote when this peer turned forwarding on. It exists until they
   * are restored.
   */
  readonly #file: string
  #loaded = ''

  constructor(file: string) {
    this.#file = file
  }

  /**
   * Turns forwarding on, with a table that keeps the host from forwarding more than before between its other devices.
   * @param tables The fresh output of `nft list tables`.
   */
  async turnOn(tables?: string): Promise<void> {
    const devices = hostDevices().filter((name) => /^[\w.@-]+$/.test(name))
    if (sysctlOf('ipv4/ip_forward') === '0') {
      const keys = ['ipv4/conf/all/accept_redirects', ...devices.map(keyOf)]
      replaceFile(this.#file, JSON.stringify(Object.fromEntries(keys.map((key) => [key, sysctlOf(key)]))))
    }
    const before = this.#before()
    if (before === undefined) return
    const isFiltered = sysctlOf('bridge/bridge-nf-call-iptables') === '1'
    const text = forwardingRuleset(FORWARDING_TABLE, {
      forwarding: devices.filter((each) => before[keyOf(each)] === '1'),
      earlier: devices.filter((each) => keyOf(each) in before && !MANAGED.test(each) && !VETH.test(each)),
      filtered: isFiltered ? hostBridges().filter((each) => devices.includes(each)) : [],
    })
    if (text !== this.#loaded || tables?.includes(FORWARDING_TABLE) === false)
      await loadRuleset(`${this.#file}.nft`, text)
    this.#loaded = text
    setSysctl('ipv4/ip_forward', '1')
  }

  /**
   * Restores the host's forwarding settings. Returns false if a router of another peer on this host still needs
   * forwarding.
   */
  async restore(): Promise<boolean> {
    const before = this.#before()
    const devices = hostDevices()
    if (before === undefined) return true
    if (devices.some((each) => VETH.test(each))) return false
    // IP forwarding stays on if another program, such as a VPN, has created a network device since Godwit turned
    // forwarding on, because that program may rely on it.
    if (devices.every((each) => !MANAGED.test(each) && (keyOf(each) in before || OWN.test(each))))
      for (const [key, value] of Object.entries({ 'ipv4/ip_forward': '0', ...before })) setSysctl(key, value)
    await loadRuleset(`${this.#file}.nft`, noTable(FORWARDING_TABLE))
    this.#loaded = ''
    rmSync(this.#file)
    return true
  }

  #before(): Record<string, string> | undefined {
    return existsSync(this.#file)
      ? (JSON.parse(textOf(this.#file, 'utf8')) as Record<string, string>)
      : undefined
  }
}
