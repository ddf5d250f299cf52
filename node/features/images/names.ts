/** `image rename` and `image rm`, and which names images can have. */
import type { Failure } from '../../../protocols/errors.ts'
import { levelOf, SITE_RIGHTS } from '../../../protocols/features.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { siteCommand } from '../../state/site-machine.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { findImage, usersOf } from './catalog.ts'
import { describeOwner } from './store/references.ts'
import { isOlder, nameOf, versionsOf } from './store/versions.ts'
import type { Context, Handlers } from './context.ts'

/**
 * Fails when an image cannot get that name, before an hour is spent on storing it: with FEATURE_OFF, which names the peers
 * to be upgraded, while the site's group cannot agree on it.
 */
export function* checkName(context: Context, name: string, replaces: boolean): Routine {
  const { site } = context.agreement
  const isTaken = site.state.images[name] !== undefined
  const level = levelOfName(name, isTaken)
  if (level === undefined) refuse(invalidName(name))
  if (isTaken && !replaces) refuse({ code: 'NAME_TAKEN', what: 'image', name })
  if (site.level >= level) return
  // Renaming an image to the same name changes nothing, whatever the level is by then.
  const probe = yield* attempt(
    proposeSite(context, { kind: 'image-rename', name: 'image', becomes: 'image' }),
  )
  if (!probe.ok && probe.failure.code === 'FEATURE_OFF') refuse(probe.failure)
}

/** The feature level that a group needs for the name; undefined when no image can have it. */
function levelOfName(name: string, replaces: boolean): number | undefined {
  const command = { kind: 'image-name', name, image: '0'.repeat(64), bytes: 0, dataBytes: 0 } as const
  try {
    return levelOf(siteCommand, siteCommand.encode({ ...command, ...(replaces && { replaces }) }))
  } catch {
    return undefined
  }
}

const invalidName = (name: string): Failure => ({
  code: 'USAGE',
  why: `${name} cannot be the name of an image: use a-z, 0-9 and . _ -, and begin and end with a letter or digit`,
})

export const IMAGE_NAMES = {
  *'image.rename'(context, { params }) {
    const { name, to } = params
    const { image, name: known } = must(findImage(context, name))
    if (isOlder(known)) refuse({ code: 'USAGE', why: `${name} is an older version of an image` })
    if (levelOfName(to, false) === undefined) refuse(invalidName(to))
    yield* proposeSite(context, { kind: 'image-rename', name: known, becomes: to })
    return { id: image, name: to, before: known }
  },

  /**
   * NAME removes the name with all of its versions, NAME~1 only that one. The data stays until the next `image prune`, and
   * where VMs use it.
   */
  *'image.remove'(context, { params }) {
    const { agreement, retention } = context
    const found = must(findImage(context, params.name))
    const { image, name } = found
    const isOne = isOlder(name)
    const versions = isOne ? [found] : versionsOf(found)
    const users = usersOf(agreement.site.state)
    const usedBy = [...new Set(versions.flatMap((each) => [...(users.get(each.image) ?? [])]))]
    const references = retention.references()
    const kept = [...new Set(versions.flatMap((each) => references.get(each.image) ?? []).map(describeOwner))]
    if (!params.dryRun)
      yield* proposeSite(context, { kind: 'image-rename', name: nameOf(name), ...(isOne && { image }) })
    return { id: image, name, versions: versions.map((each) => each.name), usedBy, kept }
  },
} satisfies Handlers

/** The field of `image-name`. Beside an older peer all projects share the image. */
export const ownedBy = ({ agreement }: Context, project: string | undefined): { project?: string } =>
  project === undefined || agreement.site.level < SITE_RIGHTS ? {} : { project }
