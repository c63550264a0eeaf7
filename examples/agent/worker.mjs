/**
 * The process that executes the agent's runs, with local stand-ins for the model and the tool. `main.mjs` starts and kills it.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { defineAgent } from './agent.mjs'

const { values } = parseArgs({
  options: {
    file: { type: 'string' },
    'word-ms': { type: 'string' },
    // The model hangs after so many words, so that the kill always comes at the same word.
    'hang-after': { type: 'string' },
  },
})

/** Replace it with the streaming call of your model's SDK. */
async function* model(messages, { signal }) {
  const { role, text } = messages.at(-1)
  const answer =
    role === 'user'
      ? 'The kettle of order <b>7</b> arrived broken, so I would like to refund it.'
      : `The refund tool says: ${text}.`
  for (const [index, word] of answer.split(/(?= )/).entries()) {
    const delayMs = index === Number(values['hang-after']) ? 3_600_000 : Number(values['word-ms'])
    await sleep(delayMs, undefined, { signal })
    yield { text: word }
  }
  if (role === 'user') yield { call: { name: 'refund', input: { order: 7, cents: 4_200 } } }
}

/** A real tool passes its second argument to the other system as the idempotency key. */
const tools = { refund: ({ cents }, _key) => `${cents} cents refunded` }

const node = holdfast({ namespace: 'examples', otherwise: sqlite(values.file) })
defineAgent(node, { model, tools })
// Do not outlive `main.mjs`.
process.once('disconnect', () => process.exit())
if (process.connected === false) process.exit()
await node.start()
