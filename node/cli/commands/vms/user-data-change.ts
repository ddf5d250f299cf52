/** `vm set --ssh-key` and `--user-data`: computes a VM's new user data, and the keys of `cloudInit` that make its guest apply it. */
import type { Answer } from '../../../rpc/operations.ts'
import { envFileFault } from '../../../vm/containers/env-file.ts'
import { isContainer } from '../../../vm/runtimes.ts'
import { REVOKED_KEYS_MAX } from '../../../vm/spec/spec.ts'
import { secretNamesIn, splitSealed, withSealed } from '../../../vm/user-data/sealed-user-data.ts'
import { keyPartsIn, withoutSshKeys } from '../../../vm/user-data/ssh-keys.ts'
import { WITHHELD } from '../../../vm/user-data/withheld-user-data.ts'
import { usage } from '../../failures.ts'
import { readFileOrStdin, textOf } from '../../input/text-input.ts'
import type { Session } from '../../session.ts'
import { typedKeys, withKeys } from './ssh-key-flag.ts'
import { userDataOf } from './vm-flags.ts'

export async function changeOfUserData(
  session: Session,
  { spec, vm }: Answer<'vm.show'>,
): Promise<{ userData: string; cloudInit: object }> {
  const file = session.text('userData')
  const hasKeys = session.list('sshKey').length > 0
  if (isContainer(spec)) {
    if (hasKeys || file === undefined)
      return usage('a container takes no SSH keys', `godwit vm exec ${vm.name}`)
    const userData = textOf(await readFileOrStdin(session.io, file), file)
    const fault = envFileFault(userData)
    return fault === undefined ? { userData, cloudInit: { userData: WITHHELD } } : usage(`${file}: ${fault}`)
  }
  const stored =
    spec.cloudInit === undefined ? '' : (await session.get('vm.user-data', { name: vm.id })).userData
  const { envelopes, text: before } = splitSealed(stored)
  let text = (await userDataOf(session)) ?? before
  if (hasKeys) {
    const bare = withoutSshKeys(text)
    const own = { cloudInit: { userData: typeof bare === 'string' ? bare : usage(`--ssh-key: ${bare.why}`) } }
    text = ((await withKeys(session, own, await typedKeys(session))) as typeof own).cloudInit.userData
  }
  const present = keyPartsIn(text)
  const gone = [...new Set([...(spec.cloudInit?.revokedKeys ?? []), ...keyPartsIn(before)])].filter(
    (part) => !present.includes(part),
  )
  const run = file !== undefined && text !== before ? (spec.cloudInit?.run ?? 0) + 1 : undefined
  return {
    // The sealed secrets stay for as long as the text refers to one.
    userData: secretNamesIn(text).length > 0 ? envelopes.reduce(withSealed, text) : text,
    cloudInit: { userData: WITHHELD, run, revokedKeys: gone.slice(-REVOKED_KEYS_MAX) },
  }
}
