/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { GUEST_ACCESS } from './access.ts'
import { VM_LIST } from './all-vms.ts'
import { VM_CHANGES } from './changes.ts'
import { VM_CREATION } from './creation.ts'
import { VM_DELETION } from './deletion.ts'
import { VM_POWER } from './power.ts'
import { VM_DETAIL } from './show.ts'
import { USER_DATA } from './user-data.ts'
import { VM_PLUG } from './plug.ts'
import { EXPLANATIONS } from './explain.ts'
import { VM_SECRETS } from './secrets.ts'
import { VM_SEARCH } from './find.ts'

export const VMS_FEATURE = {
  handlers: {
    ...fromCallbacks(GUEST_ACCESS),
    ...fromCallbacks(VM_LIST),
    ...fromCallbacks(VM_CHANGES),
    ...fromCallbacks(VM_CREATION),
    ...fromCallbacks(VM_DELETION),
    ...fromCallbacks(VM_POWER),
    ...fromCallbacks(VM_DETAIL),
    ...fromCallbacks(USER_DATA),
    ...fromCallbacks(VM_PLUG),
    ...fromCallbacks(EXPLANATIONS),
    ...fromCallbacks(VM_SECRETS),
    ...VM_SEARCH,
  },
} satisfies Feature
