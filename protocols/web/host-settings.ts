/**
 * The variables by which a host tells programs how to reach the web: proxies and CA certificates. Logins get them from
 * /etc/environment, and services of systemd do not. So a peer that systemd runs reads them there itself.
 */
import { readFileSync } from 'node:fs'

export type WebSettings = Readonly<Record<string, string | undefined>>

const PROXIES = ['http_proxy', 'https_proxy', 'all_proxy', 'no_proxy']
const NAMES = [
  ...PROXIES,
  ...PROXIES.map((name) => name.toUpperCase()),
  'CURL_CA_BUNDLE',
  'SSL_CERT_FILE',
  'SSL_CERT_DIR',
]

/** Read for each request, so a change of the file needs no restart. */
export function webSettings(env: WebSettings = process.env, file = '/etc/environment'): WebSettings {
  const own = NAMES.flatMap((name) => (env[name] === undefined ? [] : [[name, env[name]] as const]))
  // Systemd sets INVOCATION_ID. A variable of the service counts for both spellings, also if it is empty.
  const isSet = (name: string): boolean => own.some(([each]) => each.toLowerCase() === name.toLowerCase())
  const written = env['INVOCATION_ID'] === undefined ? [] : variablesIn(file)
  return Object.fromEntries([...written.filter(([name]) => NAMES.includes(name) && !isSet(name)), ...own])
}

/** As pam_env reads them: `NAME=value`, optionally with `export` and quotes. */
function variablesIn(file: string): (readonly [name: string, value: string])[] {
  let text: string
  try {
    text = readFileSync(file, 'utf8')
  } catch {
    return []
  }
  return text.split(/[\r\n]/).flatMap((line) => {
    const [, name, double, single, bare = ''] =
      /^(?:export\s+)?(\w+)=(?:"([^"]*)|'([^']*)|([^#]*))/.exec(line.trim()) ?? []
    return name === undefined ? [] : [[name, double ?? single ?? bare.trim()] as const]
  })
}
