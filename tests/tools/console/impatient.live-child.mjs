/** Skips the backoff between attempts, because thirty failures take minutes. What is parked stays so. */
export function impatient(driver) {
  async function open(context) {
    const opened = await driver.open(context)
    function put(write) {
      const isLeft = write.dueInMs <= 30_000 && write.value && !JSON.parse(write.value).owner
      return opened.records.put(isLeft ? { ...write, dueInMs: 0 } : write)
    }
    return { ...opened, records: { ...opened.records, put } }
  }
  return { ...driver, open }
}
