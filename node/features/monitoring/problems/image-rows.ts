/** Defines the problem of a pinned image that has fewer copies than `image pin --copies` has asked for. */
import { listed } from '../../../base/text.ts'
import type { CopiesView } from '../../../rpc/views.ts'
import { placeOf, row } from './row.ts'

/** An image keeps its pin after its site was removed, and then has only its name. */
const nameOf = (image: CopiesView): string => (image.site === '' ? image.name : placeOf(image))

export const IMAGE_ROWS = {
  'few-image-copies': row<CopiesView>({
    level: 'watch',
    of: ({ imageCopies = [] }) => imageCopies.filter(({ copies, keepers }) => keepers.length < copies),
    title: (images) =>
      images.length === 1
        ? `Image ${nameOf(images[0])} has too few copies`
        : `${images.length} images have too few copies: ${listed(images.map(nameOf))}`,
    text: ([{ copies, keepers, name, reasons }]) =>
      `Image ${name} has ${[`${keepers.length} of ${copies}`, ...reasons].join('; ')}. ` +
      'A missing copy is made as soon as a host can take it, and another host can supply the data.',
    next: () => ['godwit', 'image', 'copies'],
    does: () => 'see whether copies are being made, or why not',
  }),
}
