/** Opens the listener for peers that connect over HTTPS, as a peer and `godwit recover` both do. */
import type { WebListener } from '../../../protocols/libp2p/web-listener.ts'
import type { Config } from '../../base/config/config.ts'
import { webAddressOf } from '../../base/typed-address.ts'

/** Returns undefined, and loads nothing, if the configuration has no URL. */
export async function webListenerOf({ listen, url }: Config['webSocket']): Promise<WebListener | undefined> {
  const address = webAddressOf(url)
  if (address === undefined) return undefined
  const { openWebListener } = await import('../../../protocols/libp2p/web-listener.ts')
  return openWebListener(address, listen)
}
