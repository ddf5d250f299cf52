/** Reads the rule of protection that a site's log keeps for VMs without one of their own. */
import { type BackupRule, protection, type Protection } from '../spec/spec-protection.ts'
import { specOf } from '../spec/stored-spec.ts'

let parsed: { readonly text: string; readonly rule: Protection } = { text: '{}', rule: {} }

/** Parses a site's default protection rule, leaving out the keys of later versions. */
export function siteRule(text = '{}'): Protection {
  if (parsed.text !== text) parsed = { text, rule: protection.strip().safeParse(JSON.parse(text)).data ?? {} }
  return parsed.rule
}

type Site = {
  readonly protect?: string | undefined
  readonly vms: Readonly<Record<string, { readonly spec: string }>>
}

/** Returns the rules for backups that a site or one of its VMs has. A repository may occur several times. */
export const backupRulesOf = ({ protect, vms }: Site): BackupRule[] => [
  ...(siteRule(protect).backups ?? []),
  ...Object.values(vms).flatMap((vm) => specOf(vm).protect?.backups ?? []),
]
