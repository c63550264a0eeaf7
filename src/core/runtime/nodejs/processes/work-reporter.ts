/**
 * Sends a replica's work in flight to its agent, as a decimal number in a datagram on loopback. Unlike an inherited channel,
 * that also works under npm or a shell. It does not keep the process alive.
 */
import { createSocket } from 'node:dgram'
import { InvalidArgumentError } from '../../../errors/errors.ts'

/** The agent forgets a sender after several times as long. */
const everyMs = 500

export function reportWork(port: number, count: () => number, signal: AbortSignal): void {
  if (!(Number.isInteger(port) && port >= 1 && port <= 65_535)) {
    throw new InvalidArgumentError(
      'HOLDFAST_AGENT_PORT is not a port; leave it to the agent to set',
    )
  }
  if (signal.aborted) return
  const socket = createSocket({ type: 'udp4', signal }).unref()
  // The next report replaces a lost one, and the status of the replica shows if none arrives.
  socket.on('error', () => {})
  const timer = setInterval(() => socket.send(String(count()), port, '127.0.0.1'), everyMs).unref()
  signal.addEventListener('abort', () => clearInterval(timer), { once: true })
}
