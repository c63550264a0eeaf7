/**
 * Readiness of a RabbitMQ server: a whole AMQP 0-9-1 login, up to the open virtual host. The port opens earlier.
 */
import { probeTcp } from '../tcp-probe.ts'

const FRAME_METHOD = 1
const FRAME_END = 0xce
const CLASS_CONNECTION = 10
const START = 10
const START_OK = 11
const TUNE = 30
const TUNE_OK = 31
const OPEN = 40
const OPEN_OK = 41

export function amqpLogin(port: number): Promise<true> {
  let handledCount = 0
  return probeTcp({
    port,
    request: Buffer.from([...Buffer.from('AMQP'), 0, 0, 9, 1]),
    timeoutMs: 5_000,
    read(received, send) {
      const methods = parseMethods(received)
      for (const { method, body } of methods.slice(handledCount)) {
        handledCount += 1
        if (method === START) send(frame(START_OK, startOk))
        if (method === TUNE) {
          send(frame(TUNE_OK, body)) // as the server proposes
          send(frame(OPEN, Buffer.concat([shortText('/'), shortText(''), Buffer.of(0)])))
        }
        if (method === OPEN_OK) return true
      }
      return undefined
    },
  })
}

const shortText = (text: string) => Buffer.concat([Buffer.of(text.length), Buffer.from(text)])

function longText(text: string): Buffer {
  const length = Buffer.alloc(4)
  length.writeUInt32BE(text.length)
  return Buffer.concat([length, Buffer.from(text)])
}

const startOk = Buffer.concat([
  longText(''), // no client properties
  shortText('PLAIN'),
  longText('\0guest\0guest'),
  shortText('en_US'),
])

function frame(method: number, body: Buffer): Buffer {
  const head = Buffer.alloc(11)
  head.writeUInt8(FRAME_METHOD, 0)
  head.writeUInt32BE(body.length + 4, 3)
  head.writeUInt16BE(CLASS_CONNECTION, 7)
  head.writeUInt16BE(method, 9)
  return Buffer.concat([head, body, Buffer.of(FRAME_END)])
}

function parseMethods(received: Buffer): { method: number; body: Buffer }[] {
  const methods: { method: number; body: Buffer }[] = []
  let at = 0
  while (at + 7 <= received.length) {
    const end = at + 7 + received.readUInt32BE(at + 3)
    if (end + 1 > received.length) break
    if (received[at] === FRAME_METHOD) {
      methods.push({ method: received.readUInt16BE(at + 9), body: received.subarray(at + 11, end) })
    }
    at = end + 1
  }
  return methods
}
