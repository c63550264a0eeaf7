/**
 * A WebSocket tunnel between a client and an endpoint, which can be closed with a proper closing handshake.
 */
import type { Socket } from 'node:net'
import { FrameBoundaries, goingAwayFrame } from '../../http/websocket-frames.ts'

/** For the client's answer to a Close frame, and for the endpoint to read what is left. */
const closingMs = 5_000

/**
 * @param early the bytes that the endpoint sent with its response.
 * @returns a function that sends the client 1001 after the current frame. The client's Close frame then reaches the endpoint.
 */
export function tunnel(client: Socket, endpoint: Socket, early: Buffer): () => void {
  const frames = new FrameBoundaries()
  let isClosing = false
  let hasSentClose = false

  function closeIfDue(): void {
    if (!isClosing || hasSentClose || !frames.isBetweenFrames) return
    hasSentClose = true
    if (!frames.hasClosed && client.writable) client.write(goingAwayFrame)
    endpoint.resume()
    const timer = setTimeout(() => client.destroySoon(), closingMs).unref()
    client.on('close', () => clearTimeout(timer))
  }

  function forward(chunk: Buffer): void {
    // No frame may follow a Close frame.
    if (hasSentClose || !client.writable) return
    if (!client.write(chunk.subarray(0, frames.read(chunk, isClosing)))) endpoint.pause()
    closeIfDue()
  }

  client.removeAllListeners('data').on('drain', () => endpoint.resume())
  endpoint.on('data', forward).on('end', () => client.end())
  forward(early)
  client.pipe(endpoint)
  // Neither side is cut off before it has got what the other one sent.
  endpoint.on('close', () => client.destroySoon())
  client.on('close', () => endpoint.setTimeout(closingMs, () => endpoint.destroy()).destroySoon())
  return () => {
    isClosing = true
    closeIfDue()
  }
}
