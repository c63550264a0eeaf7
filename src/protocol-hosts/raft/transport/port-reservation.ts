/**
 * Reserves the member's port before its folder is opened. A duplicate process then fails on the address, instead of repairing
 * the running member's log. Connections that arrive early are closed, and the peers redial.
 */
import type { ByteStream, Network } from '../../../runtime/network.ts'

export interface HeldPort {
  /** The same network; its first `listen` on the held address gets the listener that is there. */
  readonly network: Network
  /** For a start that failed. */
  release(): Promise<void>
}

/** @throws {ConfigurationError} the address is taken or not ours. */
export async function heldPort(network: Network, address: string): Promise<HeldPort> {
  let enter = (stream: ByteStream): void => stream.destroy()
  const listener = await network.listen(address, (stream) => enter(stream))
  let taken = false
  return {
    network: {
      async listen(asked, accept, options) {
        if (asked !== address || taken) return network.listen(asked, accept, options)
        taken = true
        enter = accept
        return listener
      },
      connect: (target, options) => network.connect(target, options),
      bind: (asked, receive) => network.bind(asked, receive),
      resolve: (name, type, options) => network.resolve(name, type, options),
      request: (request) => network.request(request),
    },
    release: () => listener.close(),
  }
}
