/** Handles `image rename` and `image rm`, and validates the names of images. */
import type { Failure } from '../../../protocols/errors.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { siteCommand } from '../../state/site-machine.ts'
import { changeSite, proposeSite } from '../../toolkit/logs.ts'
import { findImage, usersOf } from './catalog.ts'
import { describeOwner } from './store/references.ts'
import { isOlder, nameOf, versionsOf } from './store/versions.ts'
import type { Context, Handlers } from './context.ts'
import { whyNotWhole } from '../../rpc/exact-names.ts'

/** Fails if an image cannot get this name, before an hour is spent on storing the image. */
export function checkName({ agreement }: Context, name: string, replaces: boolean): void {
  if (!isValidName(name)) refuse(invalidName(name))
  if (agreement.site.state.images[name] !== undefined && !replaces)
    refuse({ code: 'NAME_TAKEN', what: 'image', name })
}

function isValidName(name: string): boolean {
  // An image name such as `constructor` is invalid, because the log of every release finds it in any catalog through
  // Object.prototype, and would store a broken version for it.
  if (name in Object.prototype) return false
  try {
    siteCommand.encode({ kind: 'image-name', name, image: '0'.repeat(64), bytes: 0, dataBytes: 0 })
    return true
  } catch {
    return false
  }
}

const invalidName = (name: string): Failure => ({
  code: 'USAGE',
  why:
    name in Object.prototype
      ? `${name} is a reserved word: choose another name for the image`
      : `${name} cannot be the name of an image: use a-z, 0-9 and . _ -, and begin and end with a letter or digit`,
})

export const IMAGE_NAMES = {
  *'image.rename'(context, { params }) {
    const { name, to } = params
    const { image, name: known } = must(findImage(context, name))
    if (isOlder(known)) refuse({ code: 'USAGE', why: `${name} is an older version of an image` })
    if (!isValidName(to)) refuse(invalidName(to))
    yield* proposeSite(context, { kind: 'image-rename', name: known, becomes: to })
    return { id: image, name: to, before: known }
  },

  /**
   * Removes a name from the catalog. NAME removes all of its versions, and NAME~1 only that version. The data stays
   * until the next `image prune`, and for as long as VMs use it.
   */
  *'image.remove'(context, { params }) {
    const { agreement, retention } = context
    const found = must(findImage(context, params.name))
    const { image, name } = found
    refuseIf(whyNotWhole('image', params.name, { id: image, name }))
    const isOne = isOlder(name)
    const versions = isOne ? [found] : versionsOf(found)
    const users = usersOf(agreement.site.state)
    const usedBy = [...new Set(versions.flatMap((each) => [...(users.get(each.image) ?? [])]))]
    const references = retention.references()
    const kept = [...new Set(versions.flatMap((each) => references.get(each.image) ?? []).map(describeOwner))]
    yield* changeSite(
      context,
      { kind: 'image-rename', name: nameOf(name), ...(isOne && { image }) },
      params.dryRun,
    )
    return { id: image, name, versions: versions.map((each) => each.name), usedBy, kept }
  },
} satisfies Handlers
