/** Says what the owner still has to do so that this site can come back from its backups. `status` shows these notes. */
import { PROTECTED_SITES } from '../../../../protocols/features.ts'
import type { StatusView } from '../../../rpc/views.ts'
import { backupRulesOf } from '../../../vm/protection/site-rule.ts'
import type { Context } from '../../../toolkit/context.ts'

export function setupNotesOf({ agreement: { site } }: Context): Pick<StatusView, 'setup'> {
  const { owner, restore } = site.state
  const lacksKey =
    owner === undefined && site.level >= PROTECTED_SITES && backupRulesOf(site.state).length > 0
  const setup = {
    ...(lacksKey && { lacksKey }),
    ...(owner?.file !== undefined && { keyFile: owner.file }),
    ...(restore !== undefined && { restore }),
  }
  return Object.keys(setup).length === 0 ? {} : { setup }
}
