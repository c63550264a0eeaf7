/**
 * An agent loop as a workflow: it calls a model, streams its words, and waits for a person's approval before each tool call.
 *
 * What to notice:
 * - Each call of the model is a step. After a crash only the interrupted call runs again, as a new attempt.
 * - Words and other events share one stream, so a reader gets them in order and needs one cursor.
 * - The wait for approval holds no process. A decision names its tool call, so a stale click cannot approve the next one.
 */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { z } from 'zod'

const turnsMax = 10
const approvalMs = 86_400_000

/** A process that only begins, asks and reads runs passes `concurrency: 0`, and needs no `model` or `tools`. */
export function defineAgent(node, { model, tools, concurrency }) {
  const options = {
    schema: z.string().min(1),
    requests: { decide: z.object({ turn: z.number(), isApproved: z.boolean() }) },
    concurrency,
    // Short, so that the takeover is quick to watch. The default of 10 seconds tolerates longer pauses of a process.
    ttlMs: 2_000,
  }
  return workflow(node, 'agent', options, async (prompt, flow) => {
    const messages = [{ role: 'user', text: prompt }]
    for (let turn = 1; turn <= turnsMax; turn++) {
      const answer = await flow.step(`model ${turn}`, async ({ emit, signal }) => {
        const message = { role: 'assistant', text: '' }
        for await (const { text, call } of model(messages, { signal })) {
          if (call !== undefined) message.call = call
          if (text === undefined) continue
          message.text += text
          emit('events', { type: 'text', text })
        }
        return message
      })
      messages.push(answer)
      const { call } = answer
      if (call === undefined) return answer.text

      flow.emit('events', { type: 'approval', turn, call })
      const text = (await waitForApproval(flow, turn))
        ? await flow.step(`tool ${turn}`, ({ id }) => tools[call.name](call.input, id))
        : 'not approved'
      flow.emit('events', { type: 'tool', turn, text })
      messages.push({ role: 'tool', text })
    }
    return refuse(`no answer after ${turnsMax} turns`)
  })
}

async function waitForApproval(flow, turn) {
  const deadlineMs = flow.now() + approvalMs
  for (;;) {
    const request = await flow.waitForRequest('decide', { timeoutMs: deadlineMs - flow.now() })
    if (request === undefined) return false
    if (request.payload.turn === turn) {
      request.reply()
      return request.payload.isApproved
    }
    request.reply(refuse('that tool call is not waiting for approval'))
  }
}
