/**
 * Takes the private values out of the documents for a Compose file, so that the documents can be kept in git. Each
 * value becomes a secret whose source is a file, and the user data refers to that secret.
 *
 * A value is private if compose-service.ts has put it into the user data, or if it comes from a variable of the shell
 * or of `.env`, which its owner has kept out of the Compose file.
 */
import { variablesIn } from '../env-file.ts'
import type { SecretSources } from '../secret-sources.ts'
import type { Composed } from './compose.ts'
import { fitsUserData } from './compose-service.ts'
import { type Keys, withoutUndefined } from './foreign-vm.ts'

type Member = Keys & { readonly env?: Readonly<Record<string, string>> }
/** The keys of a document that can hold variables. A document for a network has none of them. */
type Document = Keys & {
  readonly name?: string
  readonly container?: Member
  readonly sidecars?: Readonly<Record<string, Member>>
  readonly cloudInit?: { readonly userData: string }
  readonly secrets?: SecretSources
}

/** The shortest value of a variable that counts as private. A shorter one is likely a number or a switch. */
const LENGTH_MIN = 6
/** The longest name of a secret is 63 characters. This leaves room for a prefix and a number. */
const NAME_MAX = 56

/**
 * Returns the documents without their private values, and those values by the paths of their files.
 * @param folder The folder for the files.
 */
export function withoutPrivateValues(
  { documents, variables }: Pick<Composed, 'documents' | 'variables'>,
  folder: string,
): { documents: Keys[]; files: Map<string, string> } {
  const outside = variables.filter((value) => value.length >= LENGTH_MIN)
  const isPrivate = (value: string): boolean => outside.some((each) => value.includes(each))
  const files = new Map<string, string>()
  const changed = documents.map((document) => withSecrets(withUserData(document, isPrivate), folder, files))
  return { documents: changed, files }
}

/** Moves the private values of `env` into the user data. The variable of a sidecar is named `SIDECAR/NAME` there. */
function withUserData(document: Document, isPrivate: (value: string) => boolean): Document {
  let userData = document.cloudInit?.userData ?? ''
  const publicPart = (member: Member, prefix: string): Member => {
    const env = Object.entries(member.env ?? {})
    const moved = env.filter(([name, value]) => isPrivate(value) && fitsUserData(name, value))
    userData += moved.map(([name, value]) => `${prefix}${name}=${value}\n`).join('')
    const kept = env.filter((entry) => !moved.includes(entry))
    return withoutUndefined({ ...member, env: kept.length > 0 ? Object.fromEntries(kept) : undefined })
  }
  const main = publicPart(document.container ?? {}, '')
  const container = Object.keys(main).length > 0 ? main : undefined
  const sidecars =
    document.sidecars &&
    Object.fromEntries(
      Object.entries(document.sidecars).map(([name, each]) => [name, publicPart(each, `${name}/`)]),
    )
  const cloudInit = userData === '' ? undefined : { userData }
  return withoutUndefined({ ...document, container, sidecars, cloudInit })
}

/** Replaces each value in the user data by a reference to a secret, and adds the value to `files`. */
function withSecrets(document: Document, folder: string, files: Map<string, string>): Document {
  if (document.cloudInit === undefined) return document
  const secrets = { ...document.secrets }
  const lines = variablesIn(document.cloudInit.userData).map(([variable, value]) => {
    // A secret cannot be empty, and a secret of the Compose file is a reference already.
    if (value === '' || value.startsWith('${secret.')) return `${variable}=${value}\n`
    const name = freeName(variable, Object.keys(secrets))
    const file = `${folder}/${document.name}.${name}`
    secrets[name] = { file }
    files.set(file, value)
    return `${variable}=\${secret.${name}}\n`
  })
  const hasSecrets = Object.keys(secrets).length > 0
  return { ...document, cloudInit: { userData: lines.join('') }, ...(hasSecrets && { secrets }) }
}

/** Returns a name for the secret of a variable. It is in lower case, because some file systems ignore the case. */
function freeName(variable: string, taken: readonly string[]): string {
  const word = variable.toLowerCase().replaceAll(/\W/g, '-').slice(0, NAME_MAX)
  const wanted = /^[a-z]/.test(word) ? word : `v${word}`
  let name = wanted
  for (let number = 2; taken.includes(name); number++) name = `${wanted}-${number}`
  return name
}
