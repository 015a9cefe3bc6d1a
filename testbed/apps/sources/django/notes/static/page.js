document.title = "edition-1";
