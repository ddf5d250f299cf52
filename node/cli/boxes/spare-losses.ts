/** Says what is lost when a spare machine replaces a host. */
import { listed } from '../../base/text.ts'
import type { Answer } from '../../rpc/operations.ts'
import { describeAssets } from '../../rpc/asset-text.ts'
import { localTime } from '../input/times.ts'
import { humanDuration } from '../output/human.ts'

type Plan = Answer<'token.create-spare'>

const NEEDS: Readonly<Record<string, string>> = {
  folder: "; the container comes back only if the spare's configuration has a folder of that name",
  device: "; the VM comes back only if the spare's configuration has a device of that name",
  laptop: '; it needs a new file',
  alerts: "; add them to the spare's configuration",
}

export function explainSpare(plan: Plan): string[] {
  const { hasNoLog, host, isAlone, isRemoved, site, vms, volumes, witnessOf } = plan
  const { escrow = [], inherited = [], left = [] } = plan
  const lines = vms.map((vm) => fateOf(site, vm))
  if (hasNoLog)
    lines.push(
      `no peer has a copy of the log of ${site}: the site starts with an empty one, and VMs come back as forks, under new ids`,
      "the site's rule for replicas and backups, its policy and its state of each fleet are lost with that log; godwit site restore on the spare brings them back from a backup",
    )
  else if (vms.length === 0) lines.push(`${host} has no VMs`)
  if (vms.length > 0)
    lines.push(`snapshots that only ${host} has do not come back, and neither do the files in its folders`)
  if (inherited.length > 0) lines.push(`the spare gets ${describeAssets(inherited)}`)
  for (const asset of left) lines.push(`left behind: ${describeAssets([asset])}${NEEDS[asset.kind] ?? ''}`)
  if (witnessOf) lines.push(`the spare becomes the witness of ${listed(witnessOf)}, as ${host} was`)
  if (volumes.length > 0)
    lines.push(
      `these free volumes of ${host} are lost${isAlone ? '' : ', unless another host has its copy by now'}: ${listed(volumes)}`,
    )
  if (escrow.length > 0) lines.push(`the spare gets the secrets of ${site} from ${listed(escrow)}`)
  else if (isAlone && vms.length > 0)
    lines.push(
      'a VM with secrets starts if its fleet has its escrow at this site; else after godwit apply, or vm seal',
    )
  lines.push(
    `if ${site}/${host} is ${isRemoved ? 'still switched on' : 'only cut off'}, it runs its guests until it learns of the spare; then it ends them, and keeps their disks`,
  )
  return lines
}

function fateOf(site: string, { at, hasBackups, how, lostMs, name }: Plan['vms'][number]): string {
  if (at !== null && lostMs === 0)
    return `${name} comes back as it was at ${localTime(at)}, and was off since`
  if (at !== null)
    return `${name} comes back as it was at ${localTime(at)}; what it wrote later is lost: ${humanDuration(lostMs ?? 0)}`
  if (how === 'anew')
    return `${name} has no replica and no backup: its data is lost, and its fleet makes it anew`
  const next = hasBackups
    ? `; then: godwit vm delete ${site}/${name} --force, and godwit site restore REPOSITORY`
    : ''
  return `${name} has no recovery point on a peer that answers, so the spare may not get it${next}`
}
