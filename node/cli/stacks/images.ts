/** Finds the images of a stack in the catalog of its site, and fetches them from their registries. */
import { failureOf } from '../../../protocols/errors.ts'
import type { ImageHealth } from '../../../storage/images/container-settings.ts'
import { archNamed, parseReference, REFERENCE_FORM } from '../../../storage/images/container-source.ts'
import type { ComposedImage } from '../../vm/imports/compose.ts'
import { refuse } from '../../vm/imports/foreign-vm.ts'
import { runImport } from '../commands/job.ts'
import { storedLogin } from '../credentials/registry-login.ts'
import { usage } from '../failures.ts'
import { unfinished } from '../files/kind.ts'
import { nameInMesh } from '../registry-images.ts'
import type { Session } from '../session.ts'

/** An image of the site. `isUnread` is set if no host that answers holds it, so that its health check is unknown. */
export type Found = {
  readonly id: string
  /** The digest that its registry has given it. */
  readonly digest?: string | undefined
  readonly health?: ImageHealth | undefined
  readonly isUnread?: boolean
}

/** Matches an image of a registry on the peer's own machine. Such a registry needs no HTTPS, as in Docker. */
const LOOPBACK = /^(localhost|127(\.\d+){3})(:\d+)?\//

/** Returns the name in the mesh for a service's `image`. */
export function nameOfImage(reference: string): string {
  const { repository, version } = parseReference(`docker://${reference}`) ?? refuse(REFERENCE_FORM)
  return nameInMesh(repository + version)
}

/** Looks up an image by its name or its id. */
const shown = (session: Session, name: string) =>
  session
    .get('image.show', { name })
    .catch((error: unknown) => (failureOf(error).code === 'NOT_FOUND' ? undefined : Promise.reject(error)))

export const idOf = async (session: Session, name: string): Promise<string | undefined> =>
  (await shown(session, name))?.id

export async function findImages(
  session: Session,
  images: readonly ComposedImage[],
): Promise<Map<string, Found>> {
  const found = new Map<string, Found>()
  for (const { command, build, name } of images) {
    const { container, id } = (await shown(session, name)) ?? {}
    if (id === undefined && build !== undefined) usage(`the image ${name} has to be built first`, command)
    if (id !== undefined)
      found.set(name, {
        id,
        digest: container?.digest,
        ...(await session.get('image.health', { name }).catch(() => ({ isUnread: true }))),
      })
  }
  return found
}

/** @param known The earlier version that the site has under the image's name. */
export async function fetchImage(
  session: Session,
  image: ComposedImage,
  known: Found | undefined,
  project: string | undefined,
): Promise<void> {
  const { name, platform = '', reference } = image
  const path = `docker://${reference}`
  const parsed = parseReference(path)
  session.note(`fetching ${reference}`)
  const container = {
    arch: archNamed(platform.split('/')[1] ?? platform),
    login: parsed && (await storedLogin(session, parsed, undefined)),
    unless: known?.isUnread ? undefined : known?.digest,
    ...(LOOPBACK.test(reference) && { insecure: true }),
  }
  const end = await runImport(session, { name, path, container, project, replace: known !== undefined })
  if ('exit' in end) unfinished(`the image ${reference} was not fetched, and nothing was changed`, end.exit)
}
