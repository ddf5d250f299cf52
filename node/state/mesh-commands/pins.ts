/** Commands that keep an image on several hosts (../mesh-pins.ts). */
import { IMAGE_COPIES } from '../../../protocols/features.ts'
import { imageId, peerId } from '../../../protocols/ids.ts'
import { MESH_PINS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { meshRow } from '../commands.ts'
import { holderFields, pinnedFields, pinsOf } from '../mesh-pins.ts'
import { without } from '../mesh.ts'
import { itself, OPERATOR } from '../access/proposers.ts'

export const PIN_COMMANDS = {
  /** Pins an image, or changes its number of copies. `keepers` are the first holders of a new pin. */
  'image-pin': meshRow({ ...pinnedFields, keepers: holderFields.keepers })({
    level: IMAGE_COPIES,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, command) {
      const old = state.pins?.[command.image]
      if (old === undefined && pinsOf(state).length >= MESH_PINS_MAX)
        return failed({ code: 'PINS_FULL', max: MESH_PINS_MAX })
      const { damaged = [], keepers = command.keepers } = old ?? {}
      state.pins = { ...state.pins, [command.image]: { ...command, keepers, damaged } }
      return ok(undefined)
    },
  }),

  /** Ends a pin, so that its holders may delete the image. */
  'image-unpin': meshRow({ image: imageId })({
    level: IMAGE_COPIES,
    by: OPERATOR,
    uncommitted: 'dropped',
    apply(state, { image }) {
      if (state.pins !== undefined) state.pins = without(state.pins, image)
      return ok(undefined)
    },
  }),

  /** Sets the hosts that keep a pinned image. It changes nothing if the image has been unpinned. */
  'image-keepers': meshRow({ image: imageId, ...holderFields })({
    level: IMAGE_COPIES,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { damaged, image, keepers }) {
      const pin = state.pins?.[image]
      if (pin !== undefined) Object.assign(pin, { keepers, damaged })
      return ok(undefined)
    },
  }),

  /** Records that a holder's copy of a pinned image is no longer complete. */
  'image-damaged': meshRow({ image: imageId, peer: peerId })({
    level: IMAGE_COPIES,
    by: itself('peer'),
    uncommitted: 'applied',
    apply(state, { image, peer }) {
      const pin = state.pins?.[image]
      if (pin !== undefined) pin.damaged = pin.keepers.filter((id) => id === peer || pin.damaged.includes(id))
      return ok(undefined)
    },
  }),
}
