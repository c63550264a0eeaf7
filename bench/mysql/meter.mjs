/** Processor time of this process and of a server, and round trips. It needs Linux. */
import { readdirSync, readFileSync } from 'node:fs'
import { Socket } from 'node:net'
import process from 'node:process'

/** A thread or process can end while it is read. */
function unlessGone(read, fallback) {
  try {
    return read()
  } catch {
    return fallback
  }
}

const readThreads = (pid, file) =>
  unlessGone(() => readdirSync(`/proc/${pid}/task`), []).map((id) =>
    unlessGone(() => readFileSync(`/proc/${pid}/task/${id}/${file}`, 'utf8'), ''),
  )

export const childrenOf = (pid) => readThreads(pid, 'children').join(' ').match(/\d+/g) ?? []

const sum = (values) => values.reduce((total, value) => total + value, 0)
const processorUs = (pid) =>
  sum(readThreads(pid, 'schedstat').map((text) => Number(text.split(' ')[0]) / 1_000)) +
  sum(childrenOf(pid).map(processorUs))

// A round trip is a write to a socket that is followed by a read from it.
let roundTrips = 0
const bytesSent = new WeakMap()
const { push } = Socket.prototype
Socket.prototype.push = function countedPush(...values) {
  if (this.bytesWritten > (bytesSent.get(this) ?? 0)) roundTrips += 1
  bytesSent.set(this, this.bytesWritten)
  return push.apply(this, values)
}

/** Makes `count` calls, `callers` at a time, and returns the cost of one. */
export async function measure({ call, pid }, count, callers, nextId) {
  const serverBefore = processorUs(pid)
  const clientBefore = process.cpuUsage()
  roundTrips = 0
  let left = count
  async function caller() {
    while (left > 0) {
      left -= 1
      await call(nextId())
    }
  }
  await Promise.all(Array.from({ length: callers }, caller))
  await call.drain?.()
  const { user, system } = process.cpuUsage(clientBefore)
  const client = (user + system) / count
  const server = (processorUs(pid) - serverBefore) / count
  return { total: client + server, client, server, trips: roundTrips / count }
}
