/** What `image import` sends for the image of a container: the form of its source, its architecture, and the caller's login. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import {
  archNamed,
  type ContainerTerms,
  isRegistry,
  parseReference,
  REFERENCE_FORM,
  REGISTRY_SECRET_MAX,
} from '../../../../storage/images/container-source.ts'
import { usage } from '../../failures.ts'
import { storedLogin } from '../../credentials/registry-login.ts'
import type { Session } from '../../session.ts'
import { readBytes } from '../../input/text-input.ts'

const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g
const OF_REGISTRIES = ['authfile', 'ca', 'insecure', 'passwordFile', 'passwordStdin', 'username']

/**
 * Parses the source argument of `image import`. `container` is absent if only the file's content can show whether it is
 * a container image.
 */
export async function sourceOf(session: Session): Promise<{ typed: string; container?: ContainerTerms }> {
  const typed = session.word('path')
  const named = session.text('arch')
  const arch = named === undefined ? undefined : (archNamed(named) ?? usage('--arch takes x86-64 or arm64'))
  if (isRegistry(typed)) return { typed, container: { arch, ...(await registryTerms(session, typed)) } }
  if (OF_REGISTRIES.some((flag) => session.has(flag) || session.text(flag) !== undefined))
    usage('a login, --ca and --insecure are for a registry: begin the source with docker://')
  const [, form, rest = typed] = /^(oci-archive|docker-archive|rootfs):(.+)$/s.exec(typed) ?? []
  if (form === undefined) return { typed, ...(arch !== undefined && { container: { arch } }) }
  const isWhole =
    form === 'rootfs' || /^(https?|magnet):/i.test(rest) || existsSync(resolve(session.io.cwd, rest))
  const [, file = rest, tag] = (isWhole ? null : /^([^:]+):(.+)$/.exec(rest)) ?? []
  return { typed: file, container: { arch, tag } }
}

async function registryTerms(session: Session, typed: string): Promise<ContainerTerms> {
  const reference = parseReference(typed) ?? usage(REFERENCE_FORM)
  const file = session.text('ca')
  // Only the certificates are extracted, so that a private key in the same file is not sent to the peer.
  const ca =
    file === undefined
      ? undefined
      : (textOf(readBytes(session.io, file)).match(CERTIFICATE)?.join('\n') ??
        usage(`${file} has no certificate in PEM form`))
  const login =
    (await typedLogin(session)) ?? (await storedLogin(session, reference, session.text('authfile')))
  return { ca, insecure: session.has('insecure'), login }
}

async function typedLogin(session: Session): Promise<ContainerTerms['login']> {
  const { io } = session
  const user = session.text('username')
  const file = session.has('passwordStdin') ? '-' : session.text('passwordFile')
  if (user === undefined && file === undefined) return undefined
  if (user === undefined || file === undefined)
    return usage('a login needs --username, and --password-file or --password-stdin')
  if (file === '-' && io.stdinTty)
    usage('a terminal would show the password: send it through a pipe, or use --password-file')
  const bytes = file === '-' ? await io.readAll(REGISTRY_SECRET_MAX) : readBytes(io, file)
  const password = textOf(bytes).replace(/[\r\n]+$/, '')
  if (password === '') usage(`a password has 1 to ${REGISTRY_SECRET_MAX} characters`)
  return { user, password }
}

const textOf = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes)
