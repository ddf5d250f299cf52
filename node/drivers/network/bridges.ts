/**
 * Bridges of the host that guests join: those that /etc/qemu/bridge.conf allows, and without the file none. QEMU's helper obeys that file
 * for a peer that is not root, and this code for one that is.
 */
import { existsSync, readdirSync } from 'node:fs'
import { appendFile, mkdir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { textOf } from '../../base/files.ts'
import type { VmSpec } from '../../vm/spec.ts'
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

/** Whether a bridge keeps VLANs apart. One that does not sends every tag to every port. */
export function filtersVlans(bridge: string): boolean {
  return textOf(join(NETWORKS, bridge, FILTERING)).trim() === '1'
}

/** Allows the bridges that the configuration of root's peer names. What fails here is explained when a guest starts. */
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

/** Those that guests may not join; none when this user may not read the file. */
export async function deniedBridges(
  bridges: readonly string[],
  file: string = BRIDGE_CONF,
): Promise<string[]> {
  const text = await ruleTextOf(file)
  return text === undefined ? [] : bridges.filter((bridge) => !isAllowed(text, bridge))
}

/** @throws GodwitError HYPERVISOR with the next step. QEMU would only say that its helper failed. */
export async function checkBridges({ name, nics }: VmSpec, file: string = BRIDGE_CONF): Promise<void> {
  const refuse = (why: string): never => {
    throw new GodwitError({ code: 'HYPERVISOR', vm: name, why })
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

/** Empty when there is no file; undefined when this user may not read it. */
async function ruleTextOf(file: string): Promise<string | undefined> {
  try {
    return await readFile(file, 'utf8')
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT' ? '' : undefined
  }
}

const isAllowed = (text: string, bridge: string): boolean =>
  says('allow', text, bridge) && !says('deny', text, bridge)

/** Files may include each other. */
const INCLUDES_MAX = 8

/** An included file that cannot be read may allow it, which the helper finds out. */
const says = (wanted: 'allow' | 'deny', text: string, bridge: string, depth = 0): boolean =>
  text.split('\n').some((line) => {
    const [verb, name = ''] = line.trim().split(/\s+/)
    if (verb !== 'include') return verb === wanted && (name === bridge || name === 'all')
    const included = textOf(name, 'utf8') || (process.getuid?.() === 0 ? '' : 'allow all')
    return depth < INCLUDES_MAX && says(wanted, included, bridge, depth + 1)
  })
