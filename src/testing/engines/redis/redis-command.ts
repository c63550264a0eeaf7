/**
 * Runs Redis commands over one RESP2 connection, which is enough to probe a server. It is not a full client: tests use the
 * client that their driver supports.
 */
import { probeTcp } from '../tcp-probe.ts'

export type RedisReply = string | number | null | readonly RedisReply[]

/** Sends all commands at once and returns their replies in order. An error reply is thrown. */
export function redisCommands(
  port: number,
  ...commands: readonly (readonly string[])[]
): Promise<RedisReply[]> {
  return probeTcp({
    port,
    request: commands.map(encode).join(''),
    read(received) {
      const replies: RedisReply[] = []
      let at = 0
      while (replies.length < commands.length) {
        const parsed = parse(received.toString('latin1'), at)
        if (parsed === undefined) return undefined
        replies.push(parsed.reply)
        at = parsed.end
      }
      return replies
    },
  })
}

export async function redisCommand(port: number, ...command: string[]): Promise<RedisReply> {
  const [reply = null] = await redisCommands(port, command)
  return reply
}

/** Converts a reply of alternating names and values to an object. */
export function parseFields(reply: RedisReply | undefined): Record<string, string> {
  const fields: Record<string, string> = {}
  if (!Array.isArray(reply)) return fields
  for (let index = 0; index + 1 < reply.length; index += 2) {
    fields[String(reply[index])] = String(reply[index + 1])
  }
  return fields
}

const encode = (command: readonly string[]) =>
  `*${command.length}\r\n${command.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join('')}`

interface ParseResult {
  readonly reply: RedisReply
  readonly end: number
}

function parse(text: string, start: number): ParseResult | undefined {
  const lineEnd = text.indexOf('\r\n', start)
  if (lineEnd < 0) return undefined
  const line = text.slice(start + 1, lineEnd)
  const end = lineEnd + 2
  const length = Number(line)
  switch (text[start]) {
    case '+':
      return { reply: line, end }
    case ':':
      return { reply: length, end }
    case '-':
      throw new Error(line)
    case '$':
      if (length < 0) return { reply: null, end }
      if (text.length < end + length + 2) return undefined
      return { reply: text.slice(end, end + length), end: end + length + 2 }
    case '*':
      return length < 0 ? { reply: null, end } : parseList(text, end, length)
    default:
      throw new Error(`not a reply of Redis: ${text.slice(start, start + 40)}`)
  }
}

function parseList(text: string, start: number, length: number): ParseResult | undefined {
  const reply: RedisReply[] = []
  let end = start
  while (reply.length < length) {
    const item = parse(text, end)
    if (item === undefined) return undefined
    reply.push(item.reply)
    end = item.end
  }
  return { reply, end }
}
