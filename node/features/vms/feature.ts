/**
 * Creates, changes, starts, stops, lists and deletes VMs, and gives operators access to their guests. A command commits the wanted state
 * to the site's log, and the VM's host carries it out (node/reconcile/). Start with creation.ts, then power.ts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { GUEST_ACCESS } from './access.ts'
import { VM_LIST } from './all-vms.ts'
import { BAR_RECORDS } from './bar-records.ts'
import { VM_CHANGES } from './changes.ts'
import { VM_CREATION } from './creation.ts'
import { VM_DELETION } from './deletion.ts'
import { EXPLANATIONS } from './explain.ts'
import { VM_SEARCH } from './find.ts'
import { VM_PLUG } from './plug.ts'
import { VM_POWER } from './power.ts'
import { VM_SECRETS } from './secrets.ts'
import { VM_DETAIL } from './show.ts'
import { TWIN_BOOTS } from './twin-boots.ts'
import { USER_DATA } from './user-data.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...GUEST_ACCESS,
    ...VM_LIST,
    ...VM_CHANGES,
    ...VM_CREATION,
    ...VM_DELETION,
    ...VM_POWER,
    ...VM_DETAIL,
    ...USER_DATA,
    ...VM_PLUG,
    ...EXPLANATIONS,
    ...VM_SECRETS,
    ...VM_SEARCH,
  },
  loops: [BAR_RECORDS, TWIN_BOOTS],
} satisfies Feature<Context>
