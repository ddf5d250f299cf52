/** Reads the rule of protection that a site's log keeps for VMs without one of their own. */
import { protection, type Protection } from '../spec/spec-protection.ts'

let parsed: { readonly text: string; readonly rule: Protection } = { text: '{}', rule: {} }

/** Parses a site's default protection rule, leaving out the keys of later versions. */
export function siteRule(text = '{}'): Protection {
  if (parsed.text !== text) parsed = { text, rule: protection.strip().safeParse(JSON.parse(text)).data ?? {} }
  return parsed.rule
}
