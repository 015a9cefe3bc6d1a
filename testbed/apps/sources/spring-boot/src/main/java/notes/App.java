package notes;

import jakarta.annotation.PreDestroy;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.stereotype.Controller;
import org.springframework.ui.Model;
import org.springframework.web.bind.annotation.*;

@Controller
@SpringBootApplication
public class App {
    private final Notes notes;

    App(Notes notes) {
        this.notes = notes;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(App.class, arguments);
    }

    @GetMapping("/")
    String page(Model model) {
        model.addAttribute("title", "edition-1").addAttribute("notes", notes.findAll());
        return "page";
    }

    @PostMapping("/")
    String save(@RequestParam String text) {
        var note = new Note();
        note.text = text;
        notes.save(note);
        return "redirect:/";
    }

    @GetMapping("/slow")
    @ResponseBody
    String slow() throws InterruptedException {
        System.out.println("slow request began");
        Thread.sleep(3000);
        return "done";
    }

    @PreDestroy
    void close() {
        System.out.println("cleanup finished");
    }
}
