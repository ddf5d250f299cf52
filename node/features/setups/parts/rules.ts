/** The site's rule of protection, its calls to monitors, the sharing of its secrets, and its policy in a set-up. */
import { z } from 'zod'
import { shellLine } from '../../../../protocols/wording/shell-quoting.ts'
import { listed } from '../../../base/text.ts'
import { writtenPolicy } from '../../../placement/policy/schema.ts'
import { whyNoReplicas } from '../../../state/replica-targets.ts'
import { askHere } from '../../../toolkit/ask.ts'
import { findPeer } from '../../../toolkit/lookup.ts'
import { siteRule } from '../../../vm/protection/site-rule.ts'
import { revivedRule } from '../../../vm/spec/revived-spec.ts'
import type { OwnProtection } from '../../../vm/spec/spec-protection.ts'
import { listPings } from '../../backups/pings.ts'
import type { Context } from '../context.ts'
import { byHand, kept, part, type Restoring, type Step, toRestore } from '../part.ts'

export const PROTECTION = part({
  phase: 'before',
  shape: z.string().nullable(),
  capture: ({ agreement }) => agreement.site.state.protect ?? null,
  steps(context, saved, restoring) {
    const { agreement, config } = context
    const { siteName } = config.identity
    if (saved === null) return []
    if (agreement.site.state.protect !== undefined)
      return [writerStep(context, restoring) ?? kept('rule', siteName)]
    const { dropped, protect } = revivedRule(writtenHere(context, siteRule(saved), restoring), {
      hasPeer: (name) => findPeer(context, name).ok,
      hasHolder: (name) =>
        whyNoReplicas(agreement.mesh.state, config.identity, { replicas: [name] }) === undefined,
    })
    const note = dropped.length > 0 ? `without ${listed(dropped)}` : ''
    return [
      toRestore('rule', siteName, note, function* () {
        yield* askHere(context, 'site.protect', { changes: protect })
      }),
    ]
  },
})

/** Returns the step that gives the site's present rule a new writer, if the mesh lacks the one that it names. */
function writerStep(context: Context, restoring: Restoring): Step | undefined {
  const { peerName, siteName } = context.config.identity
  const rule = siteRule(context.agreement.site.state.protect)
  if (!rule.backups?.some(({ to, via }) => to === restoring.setup.place && !findPeer(context, via).ok))
    return undefined
  const { backups } = writtenHere(context, rule, restoring)
  return toRestore('rule', siteName, `${peerName} becomes the writer of its backups`, function* () {
    yield* askHere(context, 'site.protect', { changes: { backups } })
  })
}

/**
 * Makes this peer the writer of the backups that went to the repository which is being restored, unless their writer is
 * still there. The repository may be mounted at another path here.
 */
export function writtenHere(
  context: Context,
  rule: OwnProtection,
  { path, setup }: Restoring,
): OwnProtection {
  const { peer, peerName, siteName } = context.config.identity
  const backups = rule.backups?.map((each) => {
    const writer = findPeer(context, each.via)
    const isTaken = each.to === setup.place && (!writer.ok || writer.value.id === peer)
    return isTaken ? { ...each, to: path, via: `${siteName}/${peerName}` } : each
  })
  const without = rule.without?.map((each) => (each === setup.place ? [each, path] : each)).flat()
  return { ...rule, ...(backups && { backups }), ...(without && { without: [...new Set(without)] }) }
}

/**
 * The rules that call a monitor, without their URLs. A rehearsal that had those would report successes for the real site,
 * so the owner gives them again.
 */
export const PINGS = part({
  phase: 'after',
  shape: z.array(z.object({ place: z.string(), vm: z.string().optional() })),
  capture: pingedRules,
  steps(context, saved, { path, setup }) {
    const present = pingedRules(context)
    return saved.map(({ place, vm }) => {
      const to = place === setup.place ? path : place
      const name = vm ?? context.config.identity.siteName
      if (present.some((each) => each.place === to && each.vm === vm)) return kept('ping', name)
      const how =
        vm === undefined
          ? shellLine('godwit', 'site', 'protect', '--backup', to, '--ping', 'URL')
          : 'repeat its godwit vm backup --every, with --ping'
      return byHand('ping', name, `no backup holds its URL: ${how}`)
    })
  },
})

function pingedRules(context: Context): { place: string; vm?: string | undefined }[] {
  return listPings(context)
    .flatMap(({ of, place }) => {
      const vm = context.agreement.site.state.vms[of]?.name
      return vm !== undefined || of === context.config.identity.site ? { place, vm } : []
    })
    .toSorted((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b)))
}

/** The sites are saved by their ids, so that a later site with the same name gets no secrets. */
export const SHARING = part({
  phase: 'before',
  shape: z.array(z.string()),
  capture: ({ agreement }) => agreement.site.state.escrow ?? [],
  steps(context, saved, { isNewMesh }) {
    const { agreement, config } = context
    const sites = isNewMesh ? [] : saved.flatMap((id) => agreement.mesh.state.sites[id]?.name ?? [])
    if (sites.length === 0) return []
    const { siteName } = config.identity
    if (agreement.site.state.escrow !== undefined) return [kept('sharing', siteName)]
    return [
      toRestore('sharing', siteName, `its secrets are shared with ${listed(sites)}`, function* () {
        yield* askHere(context, 'escrow.set', { sites })
      }),
    ]
  },
})

export const POLICY = part({
  phase: 'after',
  shape: z.string().nullable(),
  capture: ({ agreement }) => agreement.site.state.policies?.at(-1)?.text ?? null,
  steps(context, saved) {
    const { siteName } = context.config.identity
    if (saved === null) return []
    if (context.agreement.site.state.policies !== undefined) return [kept('policy', siteName)]
    return [
      toRestore('policy', siteName, '', function* () {
        yield* askHere(context, 'policy.apply', {
          policy: writtenPolicy.parse(JSON.parse(saved)),
          dryRun: false,
        })
      }),
    ]
  },
})
