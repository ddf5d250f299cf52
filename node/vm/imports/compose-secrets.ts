/**
 * Takes the private values out of the documents for a Compose file, so that the documents can be kept in git. The
 * values go into the user data, and the document names a file for it. They are not made sealed secrets, because a
 * container with those cannot move to another site, or be recovered there, until it is sealed for that site.
 *
 * A value is private if compose-service.ts has put it into the user data, or if it comes from a variable of the shell
 * or of `.env`, which its owner has kept out of the Compose file.
 */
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
}

/** The shortest value of a variable that counts as private. A shorter one is likely a number or a switch. */
const LENGTH_MIN = 6

/**
 * Returns the documents without their private values, and the user data by the paths of its files.
 * @param folder The folder for the files.
 */
export function withoutPrivateValues(
  { documents, variables }: Pick<Composed, 'documents' | 'variables'>,
  folder: string,
): { documents: Keys[]; files: Map<string, string> } {
  const outside = variables.filter((value) => value.length >= LENGTH_MIN)
  const isPrivate = (value: string): boolean => outside.some((each) => value.includes(each))
  const files = new Map<string, string>()
  const changed = documents.map((document) => {
    const { cloudInit, ...rest } = withUserData(document, isPrivate)
    if (cloudInit === undefined) return rest
    const userDataFile = `${folder}/${rest.name}.env`
    files.set(userDataFile, cloudInit.userData)
    return { ...rest, userDataFile }
  })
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
