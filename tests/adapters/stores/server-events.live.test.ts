/** Events between Socket.IO servers that share a SQLite file. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Server } from 'socket.io'
import { expect, it, onTestFinished, vi } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { socketIoAdapter } from '../../../src/api/stores.ts'
import { holdfast } from '../../../src/index.ts'

vi.setConfig({ testTimeout: 120_000 })

/** Returns a function that starts a server. */
function sharedFile() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-server-events-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return async (options = {}) => {
    const [received, events] = [[], []]
    const node = holdfast({
      namespace: 'chat',
      otherwise: sqlite(join(folder, 'chat.db')),
      observe: [{ event: (_, fields) => void events.push(String(fields.error)) }],
      singleton: false,
      ...options,
    })
    onTestFinished(() => node.stop())
    const io = new Server({ adapter: socketIoAdapter(node, 'chat') })
    io.on('count', (value, acknowledge) => {
      received.push(value)
      acknowledge?.()
    })
    await node.start()
    return { io, received, events }
  }
}

const eventually = (read) => expect.poll(read, { timeout: 30_000 })

it('keeps the order of events while the first waits to learn who must acknowledge it', async () => {
  const start = sharedFile()
  const [witness, receiver] = [await start(), await start()]
  receiver.io.serverSideEmit('count', 0)
  await eventually(() => witness.received).toEqual([0])
  const { io } = await start()
  io.serverSideEmit('count', 1, () => {})
  io.serverSideEmit('count', 2)
  io.serverSideEmit('count', 3, () => {})
  io.serverSideEmit('count', 4)
  await eventually(() => receiver.received.length).toBe(4)
  expect(receiver.received).toEqual([1, 2, 3, 4])
})

it('reports a server with an unknown secret, and still receives from the others', async () => {
  const start = sharedFile()
  const [known, unknown] = ['a1b2c3d4', '9f8e7d6c'].map((part) => part.repeat(8))
  const [sender, receiver] = [await start({ secrets: [known] }), await start({ secrets: [known] })]
  const stranger = await start({ secrets: [unknown, known] })
  stranger.io.serverSideEmit('count', 0)
  await eventually(() => receiver.events.join()).toMatch(/secret/)
  sender.io.serverSideEmit('count', 1)
  await eventually(() => receiver.received).toEqual([1])
})
