/** What is given up for later is due at once: thirty failures take minutes otherwise. */
export function impatient(driver) {
  async function open(context) {
    const opened = await driver.open(context)
    function put(write) {
      const isLeft = write.dueInMs > 0 && write.value && !JSON.parse(write.value).owner
      return opened.records.put(isLeft ? { ...write, dueInMs: 0 } : write)
    }
    return { ...opened, records: { ...opened.records, put } }
  }
  return { ...driver, open }
}
