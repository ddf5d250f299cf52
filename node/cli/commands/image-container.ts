/** What `image import` sends for the image of a container: the form of its source, its architecture, and the caller's login. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { archNamed, type ContainerTerms, isRegistry } from '../../../storage/images/container-source.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

/** `container` is absent if only the content can tell. */
export async function sourceOf(session: Session): Promise<{ typed: string; container?: ContainerTerms }> {
  const typed = session.word('path')
  const named = session.text('arch')
  const arch = named === undefined ? undefined : (archNamed(named) ?? usage('--arch takes x86-64 or arm64'))
  if (isRegistry(typed)) return { typed, container: { arch } }
  const [, form, rest = typed] = /^(oci-archive|docker-archive|rootfs):(.+)$/s.exec(typed) ?? []
  if (form === undefined) return { typed, ...(arch !== undefined && { container: { arch } }) }
  const isWhole =
    form === 'rootfs' || /^(https?|magnet):/i.test(rest) || existsSync(resolve(session.io.cwd, rest))
  const [, file = rest, tag] = (isWhole ? null : /^([^:]+):(.+)$/.exec(rest)) ?? []
  return { typed: file, container: { arch, tag } }
}
