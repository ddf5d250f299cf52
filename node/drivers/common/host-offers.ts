/** Lists the folders and devices in this host's configuration, as the host publishes them for placement. */
import { realpathSync } from 'node:fs'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import type { Config } from '../../base/config/config.ts'
import { parseDevice } from '../../base/config/device-address.ts'
import { foldersOf, readHostFolder } from '../../vm/host-offers.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { qemuFailure } from './failures.ts'

export const UNPLUGGED = 'it is unplugged or switched off'

/** Returns the device file to which a path in /dev leads, or undefined if the device is absent. */
export function nodeOf(path: string): string | undefined {
  try {
    return realpathSync(path)
  } catch {
    return undefined
  }
}

/** Folders are not looked at, because one on a server that is down would block the peer. */
export function offersOf({ devices, folders, offeredTo }: Config): Pick<Abilities, 'offers'> {
  const offer = (name: string, kind: string, path: string) => ({
    name,
    kind,
    path,
    projects: Object.hasOwn(offeredTo, name) ? [...(offeredTo[name] ?? [])] : ['default'],
  })
  const offers = [
    ...Object.entries(folders).map(([name, written]) => offer(name, 'folder', readHostFolder(written).path)),
    ...Object.entries(devices).map(([name, address]) => {
      const named = offer(name, parseDevice(address)?.bus ?? '', address)
      if (!address.startsWith('/')) return named
      const node = nodeOf(address)
      return { ...named, ...(node === undefined ? { fault: UNPLUGGED } : { node }) }
    }),
  ]
  return offers.length === 0 ? {} : { offers }
}

/** Throws if the workload mounts a folder that is not in the host's configuration. */
export function checkFolders(spec: VmSpec, folders: Config['folders']): void {
  const missing = foldersOf(spec).find((each) => !Object.hasOwn(folders, each))
  if (missing === undefined) return
  const why = `its host has no folder ${missing}: add it to \`folders\` in its configuration`
  throw qemuFailure(spec.name, why, { code: 'host-lacks' })
}
