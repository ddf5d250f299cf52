/** `run --image nginx:1.27`: names the image of a registry for the mesh, and imports it if no site has it. */
import { hash } from 'node:crypto'
import { NAME_LENGTH_MAX } from '../../protocols/limits.ts'
import { refuse } from '../../protocols/outcome.ts'
import {
  archNamed,
  isRegistry,
  parseReference,
  REFERENCE_FORM,
} from '../../storage/images/container-source.ts'
import { runImport } from './commands/job.ts'
import { storedLogin } from './credentials/registry-login.ts'
import { usage } from './failures.ts'
import type { Session } from './session.ts'
import { exitOf } from './waits/job.ts'

/** Matches what only the name in a registry can have: a tag, a digest or a host. */
const OF_REGISTRY = /[:@]|\..*\//
const HASH_LENGTH = 8

const sourceOf = (reference: string): string => (isRegistry(reference) ? reference : `docker://${reference}`)

/**
 * Returns the name in the mesh for a typed image. `nginx` stays as it is. The name for `nginx:1.27` ends with a hash of
 * the whole reference, so that it cannot mean another owner's image, or a disk of the catalog.
 */
export function nameInMesh(typed: string): string {
  if (!OF_REGISTRY.test(typed)) return typed
  const { repository, version } = parseReference(sourceOf(typed)) ?? usage(`--image: ${REFERENCE_FORM}`)
  const readable = `${repository.split('/').at(-1)}${version}`.toLowerCase().replaceAll(/[:@]/g, '-')
  const suffix = `-${hash('sha256', repository + version).slice(0, HASH_LENGTH)}`
  return readable.slice(0, NAME_LENGTH_MAX - suffix.length) + suffix
}

/**
 * Imports the missing image `name`, if that is what the typed `reference` means. A dry run asks no registry.
 * @returns The image, an exit status if the import was not completed, or undefined if no registry can have the image.
 */
export async function importFromRegistry(
  session: Session,
  { mayBeInMesh, name, reference }: { mayBeInMesh: boolean; name: string; reference: string },
): Promise<{ name: string; bytes: number } | number | undefined> {
  const path = sourceOf(reference)
  const parsed = parseReference(path)
  if (parsed === undefined || name !== nameInMesh(reference)) return undefined
  // A stranger's image must not run in place of SITE/NAME, or of an image that an unreachable site may have.
  if (name === reference && (mayBeInMesh || name.includes('/')))
    refuse({
      code: 'NOT_FOUND',
      what: 'image',
      name,
      check: `--image ${parsed.repository}, if you mean Docker Hub`,
    })
  const dryRun = session.has('dryRun')
  session.note(
    `image ${name} ${dryRun ? 'would be' : 'is'} imported from ${parsed.repository}${parsed.version}`,
  )
  const image = { name, bytes: 0 }
  if (dryRun) return image
  const container = {
    arch: archNamed(session.text('arch') ?? ''),
    login: await storedLogin(session, parsed, undefined),
  }
  const params = { name, path, container, project: session.text('project') }
  return exitOf(await runImport(session, params)) || image
}
