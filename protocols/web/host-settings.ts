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

/**
 * Returns the host's proxy and CA variables. They are read for each request, so a change of /etc/environment needs no
 * restart.
 */
export function webSettings(env: WebSettings = process.env, file = '/etc/environment'): WebSettings {
  const own = NAMES.flatMap((name) => (env[name] === undefined ? [] : [[name, env[name]] as const]))
  // INVOCATION_ID shows that systemd runs this process. A variable in the service's environment, even an empty one,
  // overrides both its upper-case and lower-case form in the file.
  const isSet = (name: string): boolean => own.some(([each]) => each.toLowerCase() === name.toLowerCase())
  const written = env['INVOCATION_ID'] === undefined ? [] : variablesIn(file)
  return Object.fromEntries([...written.filter(([name]) => NAMES.includes(name) && !isSet(name)), ...own])
}

/** Parses a file of variables as pam_env does: `NAME=value`, optionally with `export` and quotes. */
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
