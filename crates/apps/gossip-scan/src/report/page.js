const filter = document.getElementById("filter");
const sections = [...document.querySelectorAll("section.secret")];
filter.addEventListener("input", () => {
  const words = filter.value.toLowerCase().split(/\s+/);
  for (const section of sections) {
    const rows = [...section.querySelectorAll("li")];
    for (const row of rows) {
      const text = `${section.firstElementChild.textContent} ${row.textContent}`.toLowerCase();
      row.hidden = !words.every((word) => text.includes(word));
    }
    section.hidden = rows.every((row) => row.hidden);
  }
  const shown = sections.filter((section) => !section.hidden).length;
  document.getElementById("shown").textContent = `${shown} of ${sections.length} secrets`;
});
