/** `--ssh-key`: reads public keys, and adds them to the user data of a new VM. */
import type { NewSpec } from '../../../vm/spec/spec.ts'
import { usage } from '../../failures.ts'
import { readText } from '../../input/text-input.ts'
import type { Session } from '../../session.ts'

export async function typedKeys(session: Session): Promise<string[]> {
  const files = session.list('sshKey').filter(Boolean)
  if (files.length === 0) return []
  const { keysIn } = await import('../../../vm/user-data/ssh-keys.ts')
  return files.flatMap((file) => {
    // The flag's value may be the key itself instead of a file name, as other programs accept it.
    const isKey = /\sAAAA|PRIVATE KEY/.test(file)
    const read = keysIn(isKey ? file : readText(session.io, file))
    return 'why' in read ? usage(`${isKey ? '--ssh-key' : file}: ${read.why}`) : read
  })
}

export async function withKeys(
  session: Session,
  spec: Partial<Pick<NewSpec, 'cloudInit'>>,
  keys: readonly string[],
): Promise<object> {
  if (keys.length === 0) return spec
  const { withSshKeys } = await import('../../../vm/user-data/ssh-keys.ts')
  const merged = withSshKeys(spec.cloudInit?.userData, keys)
  if ('why' in merged) return usage(`--ssh-key: ${merged.why}`)
  if (merged.hasNoDefaultUser === true)
    session.note(
      "warning: the keys are for the image's default user, and `users` in the user data lacks `default`",
    )
  return { ...spec, cloudInit: { ...spec.cloudInit, userData: merged.text } }
}
