/**
 * Reserves the member's port before its folder is opened. A duplicate process then fails on the address, instead of repairing
 * the running member's log. Connections that arrive early are closed, and the peers redial.
 */
import type { ByteStream, Network } from '../../../../runtime/network.ts'

export interface ReservedPort {
  /** The same network; its first `listen` on the held address gets the listener that is there. */
  readonly network: Network
  /** For a start that failed. */
  release(): Promise<void>
}

/** @throws {ConfigurationError} the address is taken or not ours. */
export async function reservePort(network: Network, address: string): Promise<ReservedPort> {
  let onStream = (stream: ByteStream): void => stream.destroy()
  const listener = await network.listen(address, (stream) => onStream(stream))
  let taken = false
  return {
    network: {
      async listen(requested, accept, options) {
        if (requested !== address || taken) return network.listen(requested, accept, options)
        taken = true
        onStream = accept
        return listener
      },
      connect: (target, options) => network.connect(target, options),
      bind: (requested, receive) => network.bind(requested, receive),
      resolve: (name, type, options) => network.resolve(name, type, options),
      request: (request) => network.request(request),
    },
    release: () => listener.close(),
  }
}
