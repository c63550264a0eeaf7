// Preloaded into a service: adds its processor time, over all threads, to the message that says it is ready.
const send = process.send?.bind(process)
if (send) {
  process.send = (message, ...rest) => send({ ...message, usage: process.cpuUsage() }, ...rest)
}
