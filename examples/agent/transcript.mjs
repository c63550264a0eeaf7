/** Builds the text on the screen from the agent's events. The page and `main.mjs` both use it. */
export function createTranscript() {
  const paragraphs = new Map()
  return {
    add({ type, step, attempt, turn, text }) {
      if (type === 'tool') paragraphs.set(`tool ${turn}`, { text: `[${text}]` })
      if (type !== 'text') return
      // A new attempt starts its answer again, and a real model would choose other words: drop the old ones.
      if (paragraphs.get(step)?.attempt !== attempt) paragraphs.set(step, { attempt, text: '' })
      paragraphs.get(step).text += text
    },
    text: () => [...paragraphs.values()].map(({ text }) => text).join('\n'),
  }
}
