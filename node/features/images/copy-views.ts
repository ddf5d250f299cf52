/** Shows the images that are pinned on several hosts, as far as the mesh's log and this peer's observations tell. */
import { many } from '../../../protocols/wording/plural.ts'
import type { CopiesView } from '../../rpc/views.ts'
import { type MeshPin, pinsOf } from '../../state/mesh-pins.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { keptPin, possibleHolders, soundHolders, whyUnsound } from './holder-choice.ts'
import { allVersions } from './store/versions.ts'
import type { Context } from './context.ts'

export function viewCopies(context: Context, pin: MeshPin): CopiesView {
  const { agreement, config } = context
  const kept = keptPin(context, pin)
  // The site's catalog has the current name of an image that was renamed or replaced after it was pinned.
  const listed = pin.site === config.identity.site ? allVersions(agreement.site.state.images) : []
  const names = listed.filter(({ image }) => image === pin.image).map(({ name }) => name)
  const sound = soundHolders(context, kept)
  const reasons = pin.keepers.flatMap((host) => {
    const why = whyUnsound(context, kept, host)
    return why === undefined ? [] : `${uniqueNameOf(context, host)} ${why}`
  })
  const hosts = sound.length < pin.copies ? possibleHolders(context, kept).length : Infinity
  if (hosts < pin.copies)
    reasons.push(`only ${many(hosts, 'host')} may hold it, so add a host or pin fewer copies`)
  return {
    id: pin.image,
    name: names.includes(pin.name) ? pin.name : (names[0] ?? pin.name),
    site: agreement.mesh.state.sites[pin.site]?.name ?? '',
    copies: pin.copies,
    keepers: sound.map((host) => uniqueNameOf(context, host)).toSorted(),
    reasons,
  }
}

export const showCopies = (context: Context): CopiesView[] =>
  pinsOf(context.agreement.mesh.state).map((pin) => viewCopies(context, pin))
