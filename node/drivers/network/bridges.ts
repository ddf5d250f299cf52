/**
 * Checks which bridges of the host guests may join: those that /etc/qemu/bridge.conf allows, and none if that file is
 * missing. QEMU's bridge helper enforces the file for an unprivileged peer, and this code enforces it for a peer that
 * runs as root.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { appendFile, mkdir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { textOf } from '../../base/files.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { howToGetVlans, vlanBridge } from '../../vm/vlans.ts'

const BRIDGE_CONF = '/etc/qemu/bridge.conf'
const NETWORKS = '/sys/class/net'
const FILTERING = 'bridge/vlan_filtering'
const KERNEL_OPTION = 'CONFIG_BRIDGE_VLAN_FILTERING'

export function hostBridges(): string[] {
  try {
    return readdirSync(NETWORKS).filter((name) => existsSync(join(NETWORKS, name, 'bridge')))
  } catch {
    return []
  }
}

/** Returns whether a bridge has VLAN filtering on. Without it, a bridge sends every tag to every port. */
export function filtersVlans(bridge: string): boolean {
  return textOf(join(NETWORKS, bridge, FILTERING)).trim() === '1'
}

/**
 * Adds the configured bridges to bridge.conf, for a peer that runs as root. A failure is only noted here, and is
 * explained when a guest starts.
 */
export async function allowBridges(
  bridges: readonly string[],
  note: (text: string) => void,
  file: string = BRIDGE_CONF,
): Promise<void> {
  const text = await ruleTextOf(file)
  const missing = bridges.filter((bridge) => !says('allow', text ?? '', bridge))
  if (missing.length === 0) return
  const lines = missing.map((bridge) => `allow ${bridge}\n`).join('')
  try {
    await mkdir(dirname(file), { recursive: true })
    await appendFile(file, text === undefined || text === '' || text.endsWith('\n') ? lines : `\n${lines}`)
    note(`${file} now allows guests on ${missing.join(', ')}`)
  } catch (error) {
    note(`${file} cannot be written: ${(error as Error).message}`)
  }
}

/** Returns the bridges that guests may not join, or an empty list if this user cannot read bridge.conf. */
export function deniedBridges(bridges: readonly string[], file: string = BRIDGE_CONF): string[] {
  try {
    const text = readFileSync(file, 'utf8')
    return bridges.filter((bridge) => !isAllowed(text, bridge))
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? [...bridges] : []
  }
}

/**
 * Checks that a VM may join its bridges and VLANs. QEMU would only report that its helper failed.
 * @throws GodwitError HYPERVISOR with the next step.
 */
export async function checkBridges({ name, nics }: VmSpec, file: string = BRIDGE_CONF): Promise<void> {
  const refuse = (why: string): never => {
    throw new GodwitError({ code: 'HYPERVISOR', vm: name, why, cause: { code: 'host-lacks' } })
  }
  const bridges = nics.flatMap(({ bridge, vlan }) => (bridge === undefined ? [] : [{ bridge, vlan }]))
  if (bridges.length === 0) return
  const text = await ruleTextOf(file)
  for (const { bridge, vlan } of bridges) {
    if (text !== undefined && !isAllowed(text, bridge))
      refuse(
        `QEMU may not join bridge ${bridge}: ${says('deny', text, bridge) ? `${file} denies it` : `add the line \`allow ${bridge}\` to ${file}`}`,
      )
    if (vlan === undefined || filtersVlans(bridge) || hostBridges().includes(vlanBridge(bridge, vlan)))
      continue
    if (existsSync(join(NETWORKS, bridge, 'bridge')) && !existsSync(join(NETWORKS, bridge, FILTERING)))
      refuse(`the kernel of this host has no VLANs on bridges: it was built without ${KERNEL_OPTION}`)
    refuse(`bridge ${bridge} has no VLANs: ${howToGetVlans(bridge, vlan)}`)
  }
}

/** Reads bridge.conf. Returns an empty string if the file is missing, and undefined if this user may not read it. */
async function ruleTextOf(file: string): Promise<string | undefined> {
  try {
    return await readFile(file, 'utf8')
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? '' : undefined
  }
}

const isAllowed = (text: string, bridge: string): boolean =>
  says('allow', text, bridge) && !says('deny', text, bridge)

/** The maximum depth of `include` lines, because files may include each other. */
const INCLUDES_MAX = 8

/**
 * Returns whether the rules have an `allow` or a `deny` for the bridge. For an unprivileged peer an unreadable included
 * file counts as allowing, and QEMU's helper decides.
 */
const says = (wanted: 'allow' | 'deny', text: string, bridge: string, depth = 0): boolean =>
  text.split('\n').some((line) => {
    const [verb, name = ''] = line.trim().split(/\s+/)
    if (verb !== 'include') return verb === wanted && (name === bridge || name === 'all')
    const included = textOf(name, 'utf8') || (process.getuid?.() === 0 ? '' : 'allow all')
    return depth < INCLUDES_MAX && says(wanted, included, bridge, depth + 1)
  })
