// A browser would break a flag or a setting at its hyphens, even after the leading ones.
for (const code of document.querySelectorAll("main :not(pre) > code")) {
  if (code.textContent.length <= 24 && code.textContent.includes("-")) code.style.whiteSpace = "nowrap";
}
