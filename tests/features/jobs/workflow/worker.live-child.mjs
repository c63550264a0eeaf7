// A worker. It appends its notes to a file that all workers share. When it is sent a number, it kills itself after so many more notes.
import { openSync, writeSync } from 'node:fs'
import { connect } from './engines.mjs'
import { defineOrders, defineTurns } from './orders.mjs'

const [engine, url, notesPath] = process.argv.slice(2)
const notes = openSync(notesPath, 'a')
const { node } = await connect(engine, url)
let notesLeft = Number.POSITIVE_INFINITY

function note(line) {
  writeSync(notes, `${line}\n`)
  if (--notesLeft === 0) process.kill(process.pid, 'SIGKILL')
}

defineOrders(node, 32, note)
defineTurns(node, 32, note)
process.on('message', (count) => {
  notesLeft = count
})
process.on('disconnect', () => process.exit())
await node.start()
process.send('started')
