/** Says what the protection rule of a site covers. */
import { isDeepStrictEqual } from 'node:util'
import { atNamedSite } from '../../toolkit/ask-site.ts'
import { foldersOf, hostDisksOf } from '../../vm/host-offers.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import { limitOf } from '../../vm/runtime-limits.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { savableVolumes, volumeIdOf } from './free-volumes.ts'
import type { Handlers } from './context.ts'

export const BACKUP_COVERAGE = {
  *'backup.coverage'(context, call) {
    yield* atNamedSite(context, call)
    const { agreement, config, points } = context
    const { site, siteName } = config.identity
    const { state } = agreement.site
    const rule = siteRule(state.protect)
    const vms = Object.values(state.vms)
      .filter(({ deleting }) => !deleting)
      .map((vm) => ({
        id: vm.id,
        name: vm.name,
        backups: (points.ruleOf(vm).backups ?? []).map((own) => ({
          to: own.to,
          isOfSite: rule.backups?.some((each) => isDeepStrictEqual(each, own)) === true,
        })),
        folders: foldersOf(specOf(vm)),
        hostDisks: hostDisksOf(specOf(vm)),
        hasDisks: limitOf(specOf(vm), 'recovery point') === undefined,
      }))
    const volumes = savableVolumes(state).map(({ name }) => ({ id: volumeIdOf(site, { name }), name }))
    return { site: siteName, rule, vms, volumes }
  },
} satisfies Handlers
