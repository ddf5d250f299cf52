/** Shows the images that are pinned on several hosts, as far as the mesh's log and this peer's observations tell. */
import type { CopiesView } from '../../rpc/views.ts'
import { type MeshPin, pinsOf } from '../../state/mesh-pins.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { keptPin, soundKeepers, whyUnsound } from './keepers.ts'
import { allVersions } from './store/versions.ts'
import type { Context } from './context.ts'

export function viewCopies(context: Context, pin: MeshPin): CopiesView {
  const { agreement, config } = context
  const kept = keptPin(context, pin)
  // The site's catalog has the current name of an image that was renamed or replaced after it was pinned.
  const listed = pin.site === config.identity.site ? allVersions(agreement.site.state.images) : []
  const names = listed.filter(({ image }) => image === pin.image).map(({ name }) => name)
  return {
    id: pin.image,
    name: names.includes(pin.name) ? pin.name : (names[0] ?? pin.name),
    site: agreement.mesh.state.sites[pin.site]?.name ?? '',
    copies: pin.copies,
    keepers: soundKeepers(context, kept)
      .map((host) => uniqueNameOf(context, host))
      .toSorted(),
    reasons: pin.keepers.flatMap((host) => {
      const why = whyUnsound(context, kept, host)
      return why === undefined ? [] : `${uniqueNameOf(context, host)} ${why}`
    }),
  }
}

export const showCopies = (context: Context): CopiesView[] =>
  pinsOf(context.agreement.mesh.state).map((pin) => viewCopies(context, pin))
